import type { Log } from "../../api/logs";
import { DialogButton } from "../../components/dialog-host";
import { Card, Facts } from "../../components/layout";
import { Empty } from "../../components/states";
import { moment, plural, size } from "../../lib/format";
import { durationText } from "../../lib/units";
import { CompactionDialog } from "./compaction-dialog";
import type { LogView } from "./view";

export function uncleanedShare({ cleaning }: Log): string {
  const uncleaned = Number(cleaning?.uncleanedBytes ?? 0);
  const percent = (100 * uncleaned) / Math.max(uncleaned + Number(cleaning?.bytes ?? 0), 1);
  return percent > 0 && percent < 1 ? "<1%" : `${Math.round(percent)}%`;
}

export function CompactionCard(view: LogView) {
  const { log, can } = view;
  const { cleaning } = log;
  const settings = log.config?.compaction;
  const edit = can("admin") && log.partitions === 0 && (
    <DialogButton class="small" label="Edit" name="Edit compaction">
      {(close) => <CompactionDialog {...view} onClose={close} />}
    </DialogButton>
  );
  if (!settings?.enabled) {
    return (
      <Card title="Compaction by key" actions={edit}>
        <Empty title="Not compacted">Compaction keeps only the last entry of each key.</Empty>
      </Card>
    );
  }
  return (
    <Card title="Compaction by key" actions={edit}>
      <Facts
        items={{
          Uncleaned: `${uncleanedShare(log)}, ${size(cleaning?.uncleanedBytes ?? 0)}`,
          "Last cleaning":
            cleaning && cleaning.toLsn !== "0"
              ? `${moment(cleaning.timeMicros)}, kept ${plural(BigInt(cleaning.entries), "entry", "entries")} before LSN ${cleaning.toLsn}`
              : "none yet",
          "Dirty ratio": String(Number((settings.dirtyRatio || 0.5).toFixed(6))),
          "Minimum lag": durationText(settings.minLagMicros) || "none",
          "Maximum lag": durationText(settings.maxLagMicros) || "no limit",
          "Tombstone age": durationText(settings.tombstoneAgeMicros) || "1d",
        }}
      />
    </Card>
  );
}
