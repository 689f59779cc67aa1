import { logHref } from "../../lib/route";
import type { LogView } from "./view";

/** An LSN, linked to its entry if the caller may read it. */
export function LsnLink({ log, can, lsn }: LogView & { lsn: string }) {
  return can("read") && BigInt(lsn) >= BigInt(log.firstLsn) ? <a href={logHref(log.name, { from: lsn })}>{lsn}</a> : <>{lsn}</>;
}
