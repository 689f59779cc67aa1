import { Component, Fragment, type ComponentChild } from "preact";
import { useState } from "preact/hooks";
import type { Entry } from "../../api/entries";
import { offsetAt } from "../../api/topics";
import { Badge } from "../../components/layout";
import { byteLength, decode } from "../../lib/bytes";
import { size, timestamp } from "../../lib/format";
import type { Token } from "../../lib/json";
import { asProduced, fieldsOf } from "../../lib/record";
import { href } from "../../lib/route";
import { previewData, previewHeaders, type Format } from "./preview";
import { keyBytesShown, KeyCell, producerTime } from "./record-cells";

const coloredTokensMax = 20_000;
const outerOpeningMax = "{\n    ".length; // with the indentation of the second level

interface Props {
  entry: Entry;
  name: string;
  format: Format;
  showKey: boolean;
  showHeaders: boolean;
  showBothTimes: boolean;
}

/** Renders again only if its props change: a live tail redraws the table ten times a second. */
export class EntryRow extends Component<Props> {
  override shouldComponentUpdate(next: Props) {
    return (Object.keys(next) as (keyof Props)[]).some((key) => next[key] !== this.props[key]);
  }

  render() {
    return <Row {...this.props} />;
  }
}

function Row({ entry, name, format, showKey, showHeaders, showBothTimes }: Props) {
  const [all, setAll] = useState(false);
  const valueBytes = Number(entry.valueBytes ?? 0);
  const bytes = valueBytes || byteLength(entry.data);
  const [folded, setFolded] = useState<ReadonlySet<number>>(new Set());
  const toggle = (at: number) => setFolded(new Set(folded.has(at) ? [...folded].filter((x) => x !== at) : [...folded, at]));
  const data = previewData(entry.data, format, all, folded);
  const { key, millis, nullValue, headers: own } = fieldsOf(entry);
  const partition = entry.partition?.toString();
  const headers = previewHeaders(partition ? own.map(asProduced) : own, all);
  const from = partition ? offsetAt(entry.lsn) : entry.lsn;
  const view = { name, format: format === "text" ? "" : format };
  const appended = timestamp(entry.timeMicros);
  const produced = millis === undefined ? undefined : producerTime(millis);
  const [time, otherTime] = partition ? [produced ?? appended, appended] : [appended, produced];
  return (
    <tr>
      {partition && <td class="right">{partition}</td>}
      <td class="right">
        <a href={href(partition ? "topic" : "log", { name, partition, from, format: view.format })}>{from}</a>
      </td>
      <td title={produced && `Producer's time: ${produced}\nAppended: ${appended}`}>{time}</td>
      {showBothTimes && <td>{otherTime}</td>}
      {showKey && <KeyCell value={key} all={all} link={partition ? (key) => href("topic", { ...view, key }) : undefined} />}
      {showHeaders && (
        <td>
          <ul class="headers">
            {headers.texts.map((text, i) => (
              <li key={i}>{text}</li>
            ))}
          </ul>
        </td>
      )}
      <td class="data">
        {nullValue && key !== undefined ? (
          <Badge tone="warn">tombstone</Badge>
        ) : valueBytes > 0 ? (
          <em class="muted">a large value, which wpd read prints</em>
        ) : bytes === 0 ? (
          <em class="muted">{nullValue ? "null" : "empty"}</em>
        ) : (
          <pre class={data.format}>
            {drawn(data.tokens, folded, toggle)}
            {data.cut && " …"}
          </pre>
        )}
        {(data.cut || headers.cut || byteLength(key ?? "") > keyBytesShown || all) && (
          <div class="actions">
            <button type="button" class="link" aria-expanded={all} onClick={() => setAll(!all)}>
              {all ? "Show less" : "Show all"}
            </button>
            {valueBytes === 0 && (
              <button
                type="button"
                class="link"
                onClick={() => download(entry, [name, partition, from].filter(Boolean).join("-"))}
              >
                Download
              </button>
            )}
          </div>
        )}
      </td>
      <td class="right">{size(bytes)}</td>
    </tr>
  );
}

/** Of very many tokens, none gets a color, and only the outer levels can be folded. */
function drawn(tokens: Token[], folded: ReadonlySet<number>, toggle: (at: number) => void) {
  const many = tokens.length > coloredTokensMax;
  const parts: ComponentChild[] = [];
  for (const [i, { kind, text, fold }] of tokens.entries()) {
    const before = parts.at(-1);
    if (fold !== undefined && (!many || text.length <= outerOpeningMax || folded.has(fold))) {
      const isFolded = folded.has(fold);
      parts.push(
        <Fragment key={`fold ${fold}`}>
          <button
            type="button"
            class="fold"
            aria-label={isFolded ? "Unfold" : "Fold"}
            aria-expanded={!isFolded}
            onClick={() => toggle(fold)}
          />
          {text}
        </Fragment>,
      );
    } else if (kind !== "layout" && !many) {
      parts.push(
        <span key={i} class={`json-${kind}`}>
          {text}
        </span>,
      );
    } else if (typeof before === "string") parts[parts.length - 1] = before + text;
    else parts.push(text);
  }
  return parts;
}

function download(entry: Entry, name: string) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([decode(entry.data)], { type: "application/octet-stream" }));
  link.download = `${name.replaceAll("/", "_")}.bin`;
  link.click();
  URL.revokeObjectURL(link.href);
}
