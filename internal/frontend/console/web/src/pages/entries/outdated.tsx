import { useEffect, useState } from "preact/hooks";
import type { Log } from "../../api/logs";
import { moment } from "../../lib/format";

interface Props {
  /** The log or the partitions, as the page's header has them now. */
  logs: Pick<Log, "firstLsn" | "tailLsn">[];
  /** The read has ended, and may lack something that the header counts. */
  mayLack: boolean;
  /** It has no filter and found nothing, so another read costs little and moves no row. */
  blank: boolean;
  refresh: () => void;
}

/** Says that the rows are older than the header's counts, or reads a blank page again. Each read needs another key. */
export function Outdated({ logs, mayLack, blank, refresh }: Props) {
  const extent = logs.map(({ firstLsn, tailLsn }) => `${firstLsn}-${tailLsn}`).join();
  const [read] = useState(() => ({ extent, micros: Date.now() * 1000 }));
  const outdated = mayLack && extent !== read.extent;
  useEffect(() => {
    if (outdated && blank) refresh();
  }, [outdated, blank, refresh]);
  if (!outdated || blank) return null;
  return (
    <span>
      As of {moment(read.micros)}, before later changes.{" "}
      <button type="button" class="small" onClick={refresh}>
        Read again
      </button>
    </span>
  );
}
