import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { ApiError } from "../api/errors";
import type { Change, Preview, Release, Tightening, UnreadBy } from "../api/preview";
import { usePreview, type PreviewState } from "../hooks/use-preview";
import { visible } from "../lib/bytes";
import { count, durationInWords, plural, size } from "../lib/format";
import { sentence } from "../lib/sentence";
import { Field } from "./field";
import { compactionCauses, namedMax, spaceText, trashLines, unerasedLines } from "./preview-text";
import { Notice } from "./states";

/** The log or topic that a dialog changes. */
export interface Subject {
  noun: "log" | "topic";
  name: string;
}

const units = ({ noun }: Subject) => (noun === "log" ? "entries" : "records");

function counted({ noun }: Subject, n: string, atMost: boolean): string {
  return (atMost ? "up to " : "") + (noun === "log" ? plural(n, "entry", "entries") : plural(n, "record"));
}

/** For example "3 entries (114 B)". Without an answer it is the page's own count. */
export function amount(subject: Subject, { view }: PreviewState<Release>, own: string): string {
  const preview = view?.preview;
  if (!preview || preview.refusal) return own;
  if (preview.entries === undefined) return `an unknown number of ${units(subject)}`;
  if (preview.entries === "0") return `no ${units(subject)}`;
  return `${counted(subject, preview.entries, preview.atMost)} (${size(preview.bytes ?? 0)})`;
}

function unreadText(subject: Subject, { group, cursor, entries, atMost }: UnreadBy): string {
  const who = cursor === undefined ? `Group ${visible(group ?? "")}` : `Cursor ${cursor}`;
  return entries === undefined
    ? `${who} may not have read them.`
    : `${who} has not read ${counted(subject, entries, atMost)} that would go.`;
}

function holdText({ hold, holdLog }: Tightening): string {
  if (!hold) return "";
  const special = hold.name === "$snapshot" ? "The newest snapshot" : hold.name.startsWith("wpd.cursors/") && "A cursor";
  return `${special || `Hold ${hold.name}`} keeps ${holdLog} from LSN ${hold.fromLsn} on. More may go once it no longer does.`;
}

function details(subject: Subject, preview: Preview): string[] {
  const more = Math.max(preview.unread.length - namedMax, 0) + preview.moreUnread;
  const hidden = preview.hiddenGroups + preview.hiddenCursors;
  const lines = [
    preview.unknown && `How much goes is unknown: ${preview.unknown}`,
    preview.tightening?.compaction && `Compaction removes only ${units(subject)} whose key occurs again, and old tombstones.`,
    preview.tightening && holdText(preview.tightening),
    ...unerasedLines(subject.noun, preview),
    ...preview.unread.slice(0, namedMax).map((unread) => unreadText(subject, unread)),
    more > 0 && `Further groups and cursors that have not read them all: ${count(more)}.`,
    hidden > 0 && `Groups and cursors that have not read them all, and that your token may not see: ${count(hidden)}.`,
    preview.unreadUnknown && `Whether other groups or cursors have read them is unknown: ${preview.unreadUnknown}`,
    ...trashLines(preview),
  ];
  return lines.filter((line): line is string => Boolean(line));
}

function undoText({ undoMicros, entries }: Preview, deletes?: boolean): string {
  if (entries === "0" && !deletes) return "";
  if (undoMicros === "0") return "It cannot be undone.";
  return `It can be undone from the trash within ${durationInWords(undoMicros)}.`;
}

interface Props {
  subject: Subject;
  state: PreviewState<Release>;
  /** There is something to undo even if no entry goes. */
  deletes?: boolean;
  /** The sentence that says what the change does. */
  children: ComponentChildren;
}

/** Says what a change releases, who has not read that, and whether it can be undone. */
export function PreviewNotice({ subject, state: { missing, error, view }, deletes, children }: Props) {
  const { preview, failure } = view ?? {};
  const examined = preview && !preview.refusal ? preview : undefined;
  return (
    <Notice tone="warn">
      <div aria-live="polite">
        {children} {examined && undoText(examined, deletes)}
        {missing && !error && <div class="muted">Finding out what goes…</div>}
        {failure && <div>How much goes, who has not read it, and whether it can be undone is unknown. {sentence(failure)}</div>}
        {preview?.refusal && <div>The node would refuse this. {new ApiError(409, preview.refusal).message}</div>}
        {examined && details(subject, examined).map((line) => <div key={line}>{line}</div>)}
        {examined && !deletes && <div>{spaceText(examined)}</div>}
      </div>
    </Notice>
  );
}

function causes(subject: Subject, tightening: Tightening): string {
  const { retentionAgeMicros, retentionBytes } = tightening;
  const each = subject.noun === "topic" ? " for each partition" : "";
  return [
    retentionAgeMicros !== "0" && `a retention age of ${durationInWords(retentionAgeMicros)}`,
    retentionBytes !== "0" && `a size limit of ${size(retentionBytes)}${each}`,
    ...compactionCauses(tightening),
  ]
    .filter(Boolean)
    .join(" and ");
}

/**
 * The question of a dialog for settings. change is undefined unless they may release entries. If they do, or if that
 * is unknown, the dialog is blocked until the user has typed the name.
 */
export function useSettingsQuestion(subject: Subject, change?: Change<Release>) {
  const state = usePreview(change);
  const [typed, setTyped] = useState("");
  const { preview, failure } = state.view ?? {};
  const tightening = preview?.tightening;
  const releases = failure !== undefined || (tightening !== undefined && preview?.entries !== "0");
  const harmless = !change || (preview !== undefined && !preview.refusal && !tightening);
  const question = !harmless && (
    <>
      <PreviewNotice subject={subject} state={state}>
        {tightening ? `With ${causes(subject, tightening)}, this` : "This"} releases{" "}
        {amount(subject, state, `the ${units(subject)} that the new settings do not keep`)} of <strong>{subject.name}</strong>
        {tightening && !releases && " for now"}.
      </PreviewNotice>
      {releases && <Field label={`Type the ${subject.noun}'s name to confirm`} value={typed} onInput={setTyped} />}
    </>
  );
  return { question, danger: !harmless, blocked: releases && typed.trim() !== subject.name, preview: state };
}

/** For a form that is not complete yet. Submitting it says what is wrong. */
export function unlessInvalid<T>(parse: () => T): T | undefined {
  try {
    return parse();
  } catch {
    return undefined;
  }
}
