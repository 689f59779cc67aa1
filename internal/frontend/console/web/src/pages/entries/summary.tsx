import type { ComponentChildren } from "preact";
import { Badge } from "../../components/layout";
import { count, plural } from "../../lib/format";
import type { Entries } from "./load";
import { liveRows, type Page } from "./reader";

export function scanText({ counts, timedOut }: Pick<Page, "counts" | "timedOut">): string {
  const parts = [
    `Scanned ${count(counts.scanned)}: ${count(counts.matched)} matched`,
    counts.missingField > 0 && `${count(counts.missingField)} without the field`,
    counts.notJson > 0 && `${count(counts.notJson)} not JSON`,
    counts.failed > 0 && `the filter failed on ${count(counts.failed)}`,
  ];
  return `${parts.filter(Boolean).join(", ")}.${timedOut ? " The scan stopped at its time limit; turn the page to go on." : ""}`;
}

interface Props {
  entries: Entries;
  filtered: boolean;
  children: ComponentChildren;
}

/** Says what the page covers, and how the read stands. */
export function Summary({ entries: { page, phase, behind = 0n }, filtered, children }: Props) {
  return (
    <div class="actions muted summary">
      <Phase phase={phase} />
      {page.to > page.from && (
        <span>{`Showing ${plural(page.entries.length, "entry", "entries")} in LSN ${page.from} to ${page.to - 1n}.`}</span>
      )}
      {phase === "live" && behind > liveRows && <Badge tone="warn">{count(behind)} behind</Badge>}
      {filtered && page.counts.scanned > 0 && <span>{scanText(page)}</span>}
      {children}
    </div>
  );
}

export function Phase({ phase }: Pick<Entries, "phase">) {
  return (
    <span role="status">
      {phase === "live" && (
        <Badge tone="good">
          <span class="dot">Live</span>
        </Badge>
      )}
      {phase === "reconnecting" && <Badge tone="warn">Reconnecting…</Badge>}
      {phase === "reading" && <Badge>Reading…</Badge>}
    </span>
  );
}
