// Whether the backups are a second copy of all files. The sidebar and the overview both say so.
import { request, useQuery } from "../../../api.js";

/** Return what the console knows about the disk of each folder among the destinations, by address. */
export function useDisks(status) {
  const folders = (status?.destinations ?? []).filter(({ kind }) => kind === "folder");
  const state = folders.map(({ destination, lastError }) => [destination, Boolean(lastError)]);
  const fetchDisks = async () => (folders.length ? request("/api/backup/places") : {});
  return useQuery(fetchDisks, [JSON.stringify(state)]).data ?? {};
}

/** Return whether all buckets are in a backup on another disk, or undefined until that is known. */
export function hasBackup(status, disks) {
  const made = status?.destinations.filter(({ lastGood }) => lastGood);
  const isUnknown = ({ kind, destination }) => kind === "folder" && !disks[destination];
  if (!made || made.some(isUnknown)) return undefined;
  const isOnOtherDisk = ({ destination }) => !disks[destination]?.sharesDisk;
  return !status.inNoBackup.length && made.some(isOnOtherDisk);
}
