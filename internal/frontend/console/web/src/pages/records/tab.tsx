import { useMemo, useState } from "preact/hooks";
import type { Partition, Topic } from "../../api/topics";
import { Command } from "../../components/command";
import { Badge } from "../../components/layout";
import { PageButton } from "../../components/page-button";
import { Empty } from "../../components/states";
import { count, plural } from "../../lib/format";
import { href, navigate, type Params } from "../../lib/route";
import { useCli } from "../../session";
import { EntryTable } from "../entries/entry-table";
import { Outdated } from "../entries/outdated";
import { Phase, scanText } from "../entries/summary";
import { Controls } from "./controls";
import { Notices } from "./notices";
import { compare } from "./search";
import { positionText, rangeFlags, whereFlag, type Selection } from "./selection";
import { useRecords, type Records } from "./use-records";

export function RecordsTab({ topic, partitions, params }: { topic: Topic; partitions: Partition[]; params: Params }) {
  const cli = useCli();
  const { partition = "", key = "", where = "", from = "", before = "", after = "" } = params;
  const live = Boolean(params.live);
  const selection = useMemo(
    () => ({ partition, key, where, from, before, after, live }),
    [partition, key, where, from, before, after, live],
  );
  const format = params.format === "json" || params.format === "hex" ? params.format : "text";
  const [refreshes, setRefreshes] = useState(0);
  const records = useRecords(topic, selection, refreshes);
  const { page, phase, backward = false, behind = 0n } = records;
  const rows = useMemo(() => (backward ? page.records.toReversed() : page.records), [page.records, backward]);

  function go(change: Params) {
    const to = href("topic", { name: topic.name, partition, key, where, format: params.format, ...change });
    if (new URL(to, location.href).href === location.href) setRefreshes(refreshes + 1);
    else navigate(to);
  }
  const first = rows[0];
  const last = rows.toSorted(compare).at(-1); // a live page may end with a transaction that committed late
  const older = first ? positionText(first) : after;
  const newer = last ? positionText(last, 1n) : before;
  // Turning an incomplete page would pass over the records that it lacks.
  const complete = phase !== "reading" && !page.rest;
  const hasOlder = complete && (backward ? Boolean(page.cutoff) : from !== "earliest");
  const hasNewer = complete && (backward ? !live && before !== "" : Boolean(page.cutoff));
  const flags = { partition, where: whereFlag(selection), format: format === "json" && "json" };
  const range = first && last && complete ? rangeFlags(first, last, partition !== "" || topic.partitions === 1) : { from };

  return (
    <div class="card">
      <Controls
        selection={selection}
        format={format}
        go={go}
        onFormat={(id) => navigate(href("topic", { ...params, format: id === "text" ? "" : id }), true)}
        onLive={(filters) => go(live ? { ...filters, before: newer } : { ...filters, live: "1" })}
      />
      <Notices records={records} />
      {rows.length > 0 ? (
        <EntryTable
          key={[...Object.values(selection), backward].join()}
          entries={rows}
          name={topic.name}
          format={format}
          atEnd={backward}
        />
      ) : (
        !records.error && <Empty title={emptyText(selection, records)} />
      )}
      <div class="pager">
        <div class="actions muted summary">
          <Phase phase={phase} />
          {behind > 0n && <Badge tone="warn">{count(behind)} behind</Badge>}
          {page.undecided > 0 && <Badge tone="warn">{plural(page.undecided, "offset")} hidden until transactions end</Badge>}
          {rows.length > 0 && (
            <span>{`Showing ${plural(rows.length, "record")} in the order of their ${live ? "arrival" : "append"}.`}</span>
          )}
          {(key || where) && page.counts.scanned > 0 && <span>{scanText(page)}</span>}
          {(key || where) && complete && !records.error && <span>{coverage(selection, records)}</span>}
          <Outdated
            key={[...Object.values(selection), refreshes].join()}
            logs={partitions}
            mayLack={phase === "done" && !records.error}
            blank={!key && !where && rows.length === 0}
            refresh={() => setRefreshes(refreshes + 1)}
          />
        </div>
        <nav class="actions" aria-label="Pages">
          <PageButton label="Start" onClick={() => go({ from: "earliest" })} />
          <PageButton label="Older" disabled={!hasOlder} onClick={() => go({ before: older })} />
          <PageButton label="Newer" disabled={!hasNewer} onClick={() => go({ after: newer })} />
          <PageButton label="End" onClick={() => go({})} />
        </nav>
      </div>
      <Command text={live ? cli("topic tail", [topic.name], flags) : cli("topic read", [topic.name], { ...range, ...flags })} />
    </div>
  );
}

const isWhole = ({ from, before, after, live }: Selection) => live || from === "earliest" || !(from || before || after);

function coverage(selection: Selection, { page, backward }: Records): string {
  if (page.cutoff) return `There are ${backward ? "older" : "newer"} matches.`;
  const whole = selection.partition ? `all of partition ${selection.partition}` : "the whole topic";
  const searched = isWhole(selection) ? whole : `from here to the ${backward ? "start" : "end"}`;
  return `Searched ${searched}${page.undecided > 0 || page.gaps?.length ? ", except for the hidden or missing offsets" : ""}.`;
}

function emptyText(selection: Selection, { phase, page }: Records): string {
  const filtered = selection.key || selection.where;
  if (phase === "reading") return filtered ? "Searching…" : "Loading…";
  if (selection.live) return filtered ? "Waiting for records that match" : "Waiting for records";
  if (page.rest) return "No match so far";
  if (filtered) return "No record matches";
  if (page.undecided > 0) return "No record can be read here until a transaction ends";
  return isWhole(selection) && !selection.partition ? "This topic has no committed records" : "There are no records here";
}
