import { useState } from "preact/hooks";
import { appendEntry, type Header } from "../../api/entries";
import { asError } from "../../api/errors";
import { takesJson } from "../../api/logs";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { encodeText } from "../../lib/bytes";
import { sentence } from "../../lib/sentence";
import { quote } from "../../lib/shell";
import { useCli } from "../../session";
import type { LogDialogProps } from "./view";

function parseHeader(line: string): Header {
  const at = line.indexOf("=");
  if (at < 1) throw new Error(`A header is "${line}"; want KEY=VALUE.`);
  return { key: line.slice(0, at), value: encodeText(line.slice(at + 1)) };
}

function checkJson(data: string) {
  try {
    JSON.parse(data);
  } catch (cause) {
    throw new Error(`This log holds JSON, and the data is not valid JSON. ${sentence(asError(cause).message)}`, { cause });
  }
}

export function AppendDialog({ log, reload, onClose }: LogDialogProps) {
  const cli = useCli();
  const [data, setData] = useState("");
  const [headers, setHeaders] = useState("");
  const lines = headers.split("\n").filter((line) => line.trim());

  async function submit() {
    if (takesJson(log)) checkJson(data);
    await appendEntry(log.id, encodeText(data), lines.map(parseHeader));
    reload();
  }
  return (
    <Dialog
      title={`Append to ${log.name}`}
      verb="Append"
      command={`printf %s ${quote(data)} | ${cli("append", [log.name], { format: "whole", header: lines })}`}
      ifUncertain="The entry may be stored. Look at the end of the log before you append it again."
      submit={submit}
      onClose={onClose}
    >
      <Field
        label="Data"
        type="lines"
        value={data}
        onInput={setData}
        required
        hint={takesJson(log) ? "One JSON value, stored as one entry" : "Stored as one entry, in UTF-8"}
      />
      <Field label="Headers" type="lines" value={headers} onInput={setHeaders} hint="Optional: one KEY=VALUE on each line" />
    </Dialog>
  );
}
