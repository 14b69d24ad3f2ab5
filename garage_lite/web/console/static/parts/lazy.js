// Components whose modules are loaded when they are first shown.
import { loadPanelTexts } from "../texts.js";
import { html, useEffect, useState } from "../view.js";

/** Also load the remaining texts. Those of all other imports come with the first page. */
export const withTexts = async (module) => (await Promise.all([module, loadPanelTexts()]))[0];

/** Return a component that renders the export `name` of `load()`, and `waiting()` until then. */
export function lazy(load, name, waiting = () => null) {
  let Loaded;
  return (props) => {
    const [{ error }, set] = useState({});
    const isReady = Boolean(Loaded);
    useEffect(() => {
      if (isReady) return;
      load().then(
        (module) => set({ loaded: (Loaded = module[name]) }),
        (failure) => set({ error: failure }),
      );
    }, []);
    if (error) throw error;
    return Loaded ? html`<${Loaded} ...${props} />` : html`<${waiting} />`;
  };
}
