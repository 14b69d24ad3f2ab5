// Makes the browser's Back button close a preview, by means of a second history entry for the folder.
//
// Closing the preview in another way leaves that entry in place, because `history.back()` is
// asynchronous and could undo the user's next click. The next preview reuses it, and Back skips it.
import { useEvent } from "../../../events.js";
import { useLayoutEffect, useRef } from "../../../view.js";

const [FOLDER, PREVIEW] = ["folder", "preview"];
const previewAddress = () => history.state === PREVIEW && location.href;

/** `dialog` is the name of the open dialog, if there is one. */
export function useBackToClose(dialog, close) {
  const left = useRef(previewAddress());
  useLayoutEffect(() => {
    if (dialog === "preview" && history.state !== PREVIEW) {
      history.replaceState(FOLDER, "");
      history.pushState(PREVIEW, "");
      left.current = location.href;
    }
  }, [dialog]);
  useEvent("popstate", () => {
    const isBack = history.state === FOLDER && left.current === location.href;
    left.current = previewAddress();
    if (isBack && dialog) close();
    else if (isBack) history.back();
  });
}
