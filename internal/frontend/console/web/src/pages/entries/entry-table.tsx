import { useLayoutEffect, useRef } from "preact/hooks";
import type { Entry } from "../../api/entries";
import { fieldsOf } from "../../lib/record";
import { EntryRow } from "./entry-row";
import type { Format } from "./preview";

/** The producer's timestamp and the append time each get a column only if they are further apart. */
const sameTimeMs = 10_000;

interface Props {
  entries: Entry[];
  /** Of the log or, if the entries have partitions, of the topic. */
  name: string;
  format: Format;
  /** Keeps the last entry in view, unless the user has scrolled away from it. */
  atEnd: boolean;
}

export function EntryTable({ entries, name, format, atEnd }: Props) {
  const box = useRef<HTMLDivElement>(null);
  const sticks = useRef(atEnd);
  useLayoutEffect(() => {
    if (box.current && sticks.current) box.current.scrollTop = box.current.scrollHeight;
  }, [entries, format]);
  function onScroll({ currentTarget: { scrollHeight, scrollTop, clientHeight } }: { currentTarget: HTMLElement }) {
    sticks.current = atEnd && scrollHeight - scrollTop - clientHeight < 24;
  }

  const ofTopic = entries[0]?.partition !== undefined;
  const label = ofTopic ? "Records" : "Entries";
  const columns = { showKey: ofTopic, showHeaders: false, showBothTimes: false };
  for (const entry of entries) {
    const { key, headers, millis } = fieldsOf(entry);
    columns.showKey ||= key !== undefined;
    columns.showHeaders ||= headers.length > 0;
    columns.showBothTimes ||= millis !== undefined && Math.abs(Number(millis) - Number(entry.timeMicros) / 1000) > sameTimeMs;
  }
  return (
    <div ref={box} class="scroll entries" tabIndex={0} role="group" aria-label={`${label} table`} onScroll={onScroll}>
      <table aria-label={label}>
        <thead>
          <tr>
            {ofTopic && (
              <th scope="col" class="right">
                Partition
              </th>
            )}
            <th scope="col" class="right">
              {ofTopic ? "Offset" : "LSN"}
            </th>
            <th scope="col">Local time</th>
            {columns.showBothTimes && <th scope="col">{ofTopic ? "Appended" : "Producer's time"}</th>}
            {columns.showKey && <th scope="col">Key</th>}
            {columns.showHeaders && <th scope="col">Headers</th>}
            <th scope="col">{ofTopic ? "Value" : "Data"}</th>
            <th scope="col" class="right">
              Size
            </th>
          </tr>
        </thead>
        <tbody>
          {entries.map((entry) => (
            <EntryRow key={`${entry.partition ?? ""} ${entry.lsn}`} entry={entry} name={name} format={format} {...columns} />
          ))}
        </tbody>
      </table>
    </div>
  );
}
