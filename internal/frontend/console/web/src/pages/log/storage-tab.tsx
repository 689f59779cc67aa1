import { useCallback } from "preact/hooks";
import { entryCount, getStorage, type StoredRange } from "../../api/logs";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Table } from "../../components/table";
import { useQuery } from "../../hooks/use-query";
import { countHint } from "../../lib/counts";
import { count, size } from "../../lib/format";
import { useCli } from "../../session";
import { LsnLink } from "./lsn-link";
import type { LogView } from "./view";

const kinds: Record<StoredRange["kind"], { color: string; meaning: string }> = {
  trimmed: { color: "plain", meaning: "No longer readable" },
  cleaned: { color: "series-5", meaning: "In the bucket, only the last entry of each key" },
  shared: { color: "series-4", meaning: "In the bucket, shared with the log that this one was forked or restored from" },
  compacted: { color: "series-3", meaning: "In the bucket, rewritten into large objects" },
  fragments: { color: "series-1", meaning: "In the bucket, as they were flushed" },
  journal: { color: "series-2", meaning: "In journals, not uploaded yet" },
  lost: { color: "bad", meaning: "Reading these entries reports data loss" },
};

const rowsMax = 200;
const length = (range: StoredRange) => BigInt(range.toLsn) - BigInt(range.fromLsn);
const lastLsn = (range: StoredRange) => String(BigInt(range.toLsn) - 1n);

export function StorageTab(view: LogView) {
  const { name } = view.log;
  const cli = useCli();
  const query = useQuery(useCallback((signal) => getStorage(name, signal), [name]));
  const entries = (r: StoredRange) => (r.kind === "cleaned" ? entryCount(view.log, BigInt(r.toLsn)) : length(r));
  const cut = (query.data?.length ?? 0) > rowsMax && <small>The table has the newest {rowsMax} ranges.</small>;
  return (
    <Card title="Where the entries are stored" actions={cut} command={cli("log show", [name])}>
      <Loaded query={query}>
        {(ranges) => (
          <>
            <StorageMap ranges={ranges} />
            {ranges.length > 0 && (
              <Table
                label="Ranges"
                rows={ranges.slice(-rowsMax)}
                rowKey={(r) => r.fromLsn}
                columns={[
                  { title: "Kind", cell: (r) => <strong class={`dot ${kinds[r.kind].color}`}>{r.kind}</strong> },
                  { title: "First LSN", right: true, cell: (r) => <LsnLink {...view} lsn={r.fromLsn} /> },
                  { title: "Last LSN", right: true, cell: lastLsn },
                  { title: "Entries", hint: countHint, right: true, cell: (r) => count(entries(r)) },
                  { title: "Size", right: true, cell: (r) => (r.bytes ? size(r.bytes) : "–") },
                  { title: "Where", cell: (r) => <span class="muted">{kinds[r.kind].meaning}</span> },
                ]}
              />
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

function StorageMap({ ranges }: { ranges: StoredRange[] }) {
  const last = ranges.at(-1);
  if (!last) return <Empty title="Nothing is stored yet" />;
  return (
    <div class="storage-map">
      <div class="storage-bar" role="img" aria-label="The ranges of the table below, to scale">
        {ranges.map((range) => (
          <span
            key={range.fromLsn}
            class={kinds[range.kind].color}
            style={{ flexGrow: Number(length(range)) }}
            title={`${range.kind}: LSN ${range.fromLsn} to ${lastLsn(range)}`}
          />
        ))}
      </div>
      <div class="storage-scale">
        <span>LSN 1</span>
        <span>LSN {lastLsn(last)}</span>
      </div>
    </div>
  );
}
