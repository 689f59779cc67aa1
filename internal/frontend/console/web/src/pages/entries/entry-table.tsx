import { useLayoutEffect, useRef } from "preact/hooks";
import type { Entry } from "../../api/entries";
import { EntryRow } from "./entry-row";
import type { Format } from "./preview";

interface Props {
  entries: Entry[];
  logName: string;
  format: Format;
  /** Keeps the last entry in view, unless the user has scrolled away from it. */
  atEnd: boolean;
}

export function EntryTable({ entries, logName, format, atEnd }: Props) {
  const box = useRef<HTMLDivElement>(null);
  const sticks = useRef(atEnd);
  useLayoutEffect(() => {
    if (box.current && sticks.current) box.current.scrollTop = box.current.scrollHeight;
  }, [entries, format]);
  function onScroll({ currentTarget: { scrollHeight, scrollTop, clientHeight } }: { currentTarget: HTMLElement }) {
    sticks.current = atEnd && scrollHeight - scrollTop - clientHeight < 24;
  }

  const showHeaders = entries.some((entry) => entry.headers.length > 0);
  return (
    <div ref={box} class="scroll entries" tabIndex={0} role="group" aria-label="Entries table" onScroll={onScroll}>
      <table aria-label="Entries">
        <thead>
          <tr>
            <th scope="col" class="right">
              LSN
            </th>
            <th scope="col">Local time</th>
            {showHeaders && <th scope="col">Headers</th>}
            <th scope="col">Data</th>
            <th scope="col" class="right">
              Size
            </th>
          </tr>
        </thead>
        <tbody>
          {entries.map((entry) => (
            <EntryRow key={entry.lsn} entry={entry} logName={logName} format={format} showHeaders={showHeaders} />
          ))}
        </tbody>
      </table>
    </div>
  );
}
