import type { Cursor } from "../api/logs";
import { plural } from "../lib/format";
import { Badge } from "./layout";

export function Lag({ cursor }: { cursor: Cursor }) {
  if (cursor.trimmed) return <Badge tone="bad">its entries were trimmed</Badge>;
  return cursor.lag === "0" ? <Badge tone="good">up to date</Badge> : <>{plural(cursor.lag, "entry", "entries")}</>;
}
