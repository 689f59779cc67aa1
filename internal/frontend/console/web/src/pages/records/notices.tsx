import { offsetAt, type Range } from "../../api/topics";
import { Notice } from "../../components/states";
import { plural } from "../../lib/format";
import { lengthOf } from "./search";
import type { Records } from "./use-records";

const rangesNamed = 3;

function rangesText(ranges: Range[]): string {
  const named = ranges
    .slice(0, rangesNamed)
    .map(({ partition, from, to }) => `offsets ${offsetAt(from)} to ${BigInt(to) - 2n} of partition ${partition}`);
  return named.join(", ") + (ranges.length > rangesNamed ? `, and ${plural(ranges.length - rangesNamed, "more range")}` : "");
}

/** Says what the rows leave out, and why. */
export function Notices({ records: { page, phase, error, resume } }: { records: Records }) {
  const { gaps = [], rest, jumps = 0, warnings = [] } = page;
  const lost = gaps.filter((gap) => gap.lost);
  const trimmed = gaps.filter((gap) => !gap.lost);
  return (
    <>
      {error && <Notice tone={phase === "reconnecting" ? "warn" : "bad"}>{error.message}</Notice>}
      {page.unconfirmed && (
        <Notice tone="warn">The newest records may be missing, because the topic's end could not be confirmed.</Notice>
      )}
      {lost.length > 0 && <Notice tone="bad">Records are lost: {rangesText(lost)}.</Notice>}
      {trimmed.length > 0 && <Notice tone="warn">Trimmed before this page could read them: {rangesText(trimmed)}.</Notice>}
      {rest && (
        <Notice tone="warn">
          The search is incomplete: {plural(lengthOf(rest), "offset")} in{" "}
          {plural(new Set(rest.map((range) => range.partition)).size, "partition")} not searched yet.
          {phase === "live" && " Stop the live tail to search all earlier records."}
          {resume && (
            <button type="button" class="small" onClick={resume}>
              Continue the search
            </button>
          )}
        </Notice>
      )}
      {jumps > 0 && (
        <Notice tone="warn">
          More records arrived at once than a page holds, so the live tail has skipped to the newest {plural(jumps, "time")}.
          Older shows those before them.
        </Notice>
      )}
      {phase !== "reading" &&
        page.counts.matched === 0 &&
        warnings.map((warning) => (
          <Notice key={warning} tone="warn">
            Warning: {warning}.
          </Notice>
        ))}
    </>
  );
}
