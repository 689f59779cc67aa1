import { useState } from "preact/hooks";
import { ApiError, hasReason } from "../../api/errors";
import { entryCount, type Log } from "../../api/logs";
import { Command } from "../../components/command";
import { PageButton } from "../../components/page-button";
import { Empty, Notice } from "../../components/states";
import { logHref, navigate, type Params } from "../../lib/route";
import { useCli } from "../../session";
import { Controls } from "./controls";
import { EntryTable } from "./entry-table";
import { expressionOf } from "./filter";
import type { Entries, Selection } from "./load";
import { Outdated } from "./outdated";
import { pageRows } from "./reader";
import { Summary } from "./summary";
import { useEntries } from "./use-entries";

/** Changes counts what the user did to the log's entries. */
export function EntriesTab({ log, params, changes }: { log: Log; params: Params; changes: number }) {
  const cli = useCli();
  const { from = "", before = "", where = "" } = params;
  const selection: Selection = { logId: log.id, from, before, where, live: Boolean(params.live) };
  const format = params.format === "json" || params.format === "hex" ? params.format : "text";
  const [refreshes, setRefreshes] = useState(0);
  const entries = useEntries(selection, changes + refreshes);
  const { page, error, withheldFrom } = entries;

  function go(position: Params) {
    const to = logHref(log.name, { where, format: params.format, ...position });
    if (new URL(to, location.href).href === location.href) setRefreshes(refreshes + 1);
    else navigate(to);
  }
  const started = page.to > 0n;
  const current = page.to >= BigInt(log.tailLsn) && page.from >= BigInt(log.firstLsn);
  const range = page.to > page.from ? { from: String(page.from), to: String(page.to) } : { from: from || `-${pageRows}` };
  const flags = { where: expressionOf(where), format: format === "json" && "json" };

  return (
    <div class="card">
      <Controls
        selection={selection}
        format={format}
        go={go}
        onFormat={(id) => navigate(logHref(log.name, { ...params, format: id === "text" ? "" : id }), true)}
        onLive={(filters) =>
          go(selection.live ? { ...filters, before: started ? String(page.to) : "" } : { ...filters, live: "1" })
        }
      />
      {error && <ReadError error={error} go={go} />}
      {entries.phase === "closed" && <Notice tone="warn">This log is closed, so no more entries will come.</Notice>}
      {page.to === withheldFrom && (
        <Notice tone="warn">
          The entries from LSN {page.to} on cannot be read yet: a transaction is open, or their writer node does not answer.
        </Notice>
      )}
      {entries.phase !== "reading" &&
        page.warnings?.map((warning) => (
          <Notice key={warning} tone="warn">
            Warning: {warning}.
          </Notice>
        ))}
      {page.entries.length > 0 ? (
        <EntryTable
          key={[from, before, where, selection.live].join()}
          entries={page.entries}
          name={log.name}
          format={format}
          atEnd={selection.live || !from}
        />
      ) : (
        !error && <Empty title={emptyText(log, selection, entries)} />
      )}
      <div class="pager">
        <Summary entries={entries} filtered={where !== ""}>
          <Outdated
            key={[from, before, where, selection.live, changes + refreshes].join()}
            logs={[log]}
            mayLack={entries.phase === "done" && !error && !current}
            blank={!where && page.entries.length === 0}
            refresh={() => setRefreshes(refreshes + 1)}
          />
        </Summary>
        <nav class="actions" aria-label="Pages">
          <PageButton label="Start" onClick={() => go({ from: "earliest" })} />
          <PageButton
            label="Older"
            disabled={page.from <= BigInt(log.firstLsn)}
            onClick={() => go({ before: String(page.from) })}
          />
          <PageButton
            label="Newer"
            disabled={!started || selection.live || page.to >= BigInt(log.tailLsn)}
            onClick={() => go({ from: String(page.to) })}
          />
          <PageButton label="End" onClick={() => go({})} />
        </nav>
      </div>
      <Command
        text={
          selection.live
            ? cli("tail", [log.name], { lines: String(pageRows), ...flags })
            : cli("read", [log.name], { ...range, ...flags })
        }
      />
    </div>
  );
}

function emptyText(log: Log, { where }: Selection, { phase }: Entries): string {
  if (phase === "reading") return "Loading…";
  if (phase === "reconnecting") return "The log cannot be read now. Trying again…";
  if (phase === "live") return where ? "Waiting for entries that match" : "Waiting for entries";
  if (entryCount(log) === 0n) return "This log has no entries";
  return where ? "No entry matches" : "There are no entries here";
}

/** Says why a read ended, and offers a way on. */
function ReadError({ error, go }: { error: Error; go: (position: Params) => void }) {
  const lost = error instanceof ApiError && error.reason === "DATA_LOSS" ? error.detail : undefined;
  const button = (label: string, position: Params) => (
    <button type="button" class="small" onClick={() => go(position)}>
      {label}
    </button>
  );
  return (
    <Notice tone="bad">
      {error.message}
      {hasReason(error, "TRIMMED") && button("Go to the first entry left", { from: "earliest" })}
      {hasReason(error, "BEYOND_TAIL") && button("Go to the log's end", {})}
      {lost && button("Read before the loss", { before: lost.from })}
      {lost && button("Read after the loss", { from: lost.to })}
    </Notice>
  );
}
