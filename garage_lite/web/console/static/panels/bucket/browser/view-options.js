// The sort order and the choice between list and grid, which the browser remembers.
import { mediaKind } from "../../../photos/kinds.js";
import { t } from "../../../texts.js";
import { useRef, useState } from "../../../view.js";

const ORDERS = [
  { sort: "name", descending: false },
  { sort: "name", descending: true },
  { sort: "modified", descending: true },
  { sort: "modified", descending: false },
  { sort: "size", descending: true },
  { sort: "size", descending: false },
];
const orderName = ({ sort, descending }) => `${sort}_${descending ? "descending" : "ascending"}`;

/** Keep one of `choices` in the browser's storage. The first is the default. */
function useStored(key, choices, nameOfChoice = String) {
  const [name, setName] = useState(() => localStorage.getItem(key));
  const choose = (choice) => {
    setName(nameOfChoice(choice));
    localStorage.setItem(key, nameOfChoice(choice));
  };
  return [choices.find((choice) => nameOfChoice(choice) === name) ?? choices[0], choose];
}

/** Return the sort order and its setter. */
export const useOrder = () => useStored("files order", ORDERS, orderName);

/** Return the menu of the sort orders. */
export const orderMenu = (order, setOrder) => ({
  title: t("browser.sort"),
  items: ORDERS.map((each) => ({
    text: t(`browser.${orderName(each)}`),
    isChecked: each === order,
    run: () => setOrder(each),
  })),
});

/**
 * Return the view and its setter. Folders that hold mostly photos and videos have a choice of their
 * own, by default the grid. A folder's first entries decide, so that the view stays while it changes.
 */
export function useView(files, at) {
  const kind = useRef({});
  if (kind.current.at !== at && files?.length)
    kind.current = { at, isPhotos: files.filter(mediaKind).length * 2 > files.length };
  const ofFiles = useStored("files view", ["list", "grid"]);
  const ofPhotos = useStored("photos view", ["grid", "list"]);
  return kind.current.at === at && kind.current.isPhotos ? ofPhotos : ofFiles;
}
