import { Badge } from "../../components/layout";
import { count, plural } from "../../lib/format";
import { liveRows, type Page } from "./reader";
import type { Entries } from "./use-entries";

function scanText({ counts, timedOut }: Page): string {
  const parts = [
    `${count(counts.matched)} of ${count(counts.scanned)} scanned match`,
    counts.missingField > 0 && `${count(counts.missingField)} without the field`,
    counts.notJson > 0 && `${count(counts.notJson)} not JSON`,
    counts.failed > 0 && `the filter failed on ${count(counts.failed)}`,
    timedOut && "the scan stopped at its time limit: turn the page to go on",
  ];
  return parts.filter(Boolean).join(", ");
}

/** Says what the page covers, and how the read stands. */
export function Summary({ entries: { page, phase, behind = 0n }, filtered }: { entries: Entries; filtered: boolean }) {
  return (
    <div class="actions muted">
      <span role="status">
        {phase === "live" && (
          <Badge tone="good">
            <span class="dot">Live</span>
          </Badge>
        )}
        {phase === "reconnecting" && <Badge tone="warn">Reconnecting…</Badge>}
        {phase === "reading" && <Badge>Reading…</Badge>}
      </span>
      {page.to > page.from && (
        <span>{`${plural(page.entries.length, "entry", "entries")} in LSN ${page.from} to ${page.to - 1n}`}</span>
      )}
      {phase === "live" && behind > liveRows && <Badge tone="warn">{count(behind)} behind</Badge>}
      {filtered && page.counts.scanned > 0 && <span>· {scanText(page)}</span>}
    </div>
  );
}
