// Events on the window, by which the console's parts tell each other about changes.
import { useLayoutEffect, useRef, useState } from "./view.js";

export const emit = (name, detail) => dispatchEvent(new CustomEvent(name, { detail }));

/** Call the latest `handler` for each event. Without a handler, render the component again. */
export function useEvent(name, handler) {
  const [, render] = useState();
  const latest = useRef(null);
  latest.current = handler ?? render;
  useLayoutEffect(() => {
    const listener = (event) => latest.current(event);
    addEventListener(name, listener);
    return () => removeEventListener(name, listener);
  }, [name]);
}
