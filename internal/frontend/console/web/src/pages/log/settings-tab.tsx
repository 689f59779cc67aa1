import { useCallback, useState } from "preact/hooks";
import { hasReason } from "../../api/errors";
import { configuration, getLog, isRestored, storedBytes, topicOf, type Log } from "../../api/logs";
import { confirmChange } from "../../api/preview";
import { Dialog } from "../../components/dialog";
import { DialogButton } from "../../components/dialog-host";
import { Card, Facts } from "../../components/layout";
import { unlessInvalid, useSettingsQuestion } from "../../components/preview";
import { useQuery } from "../../hooks/use-query";
import { decode, isBinary, toText, visible } from "../../lib/bytes";
import { moment, size } from "../../lib/format";
import { href, logHref } from "../../lib/route";
import { useCli } from "../../session";
import { CompactionCard } from "./compaction";
import { changedFlags, expiryText, formOf, parseForm } from "./config";
import { ConfigFields } from "./config-fields";
import { Holds } from "./holds";
import type { LogDialogProps, LogView } from "./view";

export function SettingsTab(view: LogView) {
  const { log, can } = view;
  const cli = useCli();
  const form = formOf(log.config);
  const snapshot = log.snapshots?.at(-1);
  const edit = can("admin") && log.partitions === 0 && (
    <DialogButton class="small" label="Edit" name="Edit settings">
      {(close) => <SettingsDialog {...view} onClose={close} />}
    </DialogButton>
  );
  const restored = isRestored(log);
  return (
    <>
      <div class="columns">
        <Card title="Settings" actions={edit} command={log.partitions > 0 ? cli("topic set", [topicOf(log)]) : undefined}>
          <Facts
            items={{
              "Retention age": form["retention-age"] || "no limit",
              "Retention size": form["retention-bytes"] || "no limit",
              Durability: form.durability,
              Chain: form.chain,
              "Entry limit": form["entry-bytes-max"] || "1MiB",
              Zone: form.zone || "any",
              "Content type": form["content-type"] || "none",
              "Producer expiry": form["producer-expiry"] || "never",
              Encrypted: log.config?.encrypt ? "yes" : "no",
            }}
          />
        </Card>
        <Card title="Details" command={cli("log show", [log.name])}>
          <Facts
            items={{
              ID: log.id,
              "Partition of": log.partitions > 0 && <a href={href("topic", { name: topicOf(log) })}>{topicOf(log)}</a>,
              Created: moment(log.createdMicros),
              "Last append": log.lastAppendMicros !== "0" && moment(log.lastAppendMicros),
              "Imported from": log.importSource !== "" && log.importSource,
              Closed: log.closed && "yes, it takes no more entries",
              Expires: expiryText(log),
              LSNs: `first ${log.firstLsn}, tail ${log.tailLsn}`,
              Stored: size(storedBytes(log)) + (log.trimmedBytes === "0" ? "" : `, ${size(log.trimmedBytes)} of them trimmed`),
              "Newest snapshot":
                snapshot && `before LSN ${snapshot.nextLsn}, ${size(snapshot.bytes)}, saved ${moment(snapshot.timeMicros)}`,
              "Snapshot metadata": snapshot?.metadata && metadataText(snapshot.metadata),
              "Last retention trim": moment(log.expiredMicros),
              "Exclusive writer": log.generation !== "0" && !log.released && `yes, generation ${log.generation}`,
              Term: log.term !== "0" && log.term,
              "Forked from": log.fork && !restored && <Source fork={log.fork} />,
              Restored: restored && `from the trash, at LSN ${log.fork?.atLsn}`,
            }}
          />
        </Card>
      </div>
      <CompactionCard {...view} />
      <Holds {...view} />
    </>
  );
}

function metadataText(base64: string): string {
  const bytes = decode(base64);
  return isBinary(bytes) ? `${base64} (base64)` : visible(toText(bytes));
}

function Source({ fork }: { fork: NonNullable<Log["fork"]> }) {
  const { source, sourceId } = fork;
  const named = useQuery(useCallback(async (signal) => (source ? getLog({ name: source }, signal) : undefined), [source]));
  const replaced = named.data !== undefined && named.data.id !== sourceId;
  if (replaced && named.data?.fork?.sourceId === sourceId)
    return <>{`${source}, which was restored from the trash since, at LSN ${fork.atLsn}`}</>;
  if (replaced || hasReason(named.error, "NOT_FOUND", "DELETED"))
    return <>{`${source}, which is deleted, at LSN ${fork.atLsn}`}</>;
  return (
    <>
      {fork.source ? <a href={logHref(fork.source)}>{fork.source}</a> : `log ${fork.sourceId}`} at LSN {fork.atLsn}
    </>
  );
}

function SettingsDialog({ log: current, reload, onClose }: LogDialogProps) {
  const cli = useCli();
  const [log] = useState(current); // its version makes the node refuse to overwrite somebody else's change
  const [form, setForm] = useState(formOf(log.config));
  const flags = changedFlags(formOf(log.config), form);
  const limited = (["retention-age", "retention-bytes"] as const).some((key) => flags[key] && flags[key] !== "0");
  const change = limited ? unlessInvalid(() => configuration(log, parseForm(form))) : undefined;
  const { question, danger, blocked, preview } = useSettingsQuestion({ noun: "log", name: log.name }, change);

  async function submit() {
    const config = parseForm(form);
    if (log.config?.contentType && !config.contentType) {
      throw new Error("A content type cannot be removed. For any bytes, use application/octet-stream.");
    }
    await (change ? preview.confirm() : confirmChange(configuration(log, config)));
    reload();
  }
  return (
    <Dialog
      title={`Settings of ${log.name}`}
      verb="Save"
      danger={danger}
      disabled={blocked}
      preview={preview}
      command={cli("log set", [log.name], flags)}
      submit={submit}
      onClose={onClose}
    >
      <ConfigFields form={form} onChange={setForm} />
      {question}
    </Dialog>
  );
}
