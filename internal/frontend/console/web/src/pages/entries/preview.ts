// An entry has up to 8 MiB. Its row shows the beginning until the user asks for all.

import { byteLength, decode, hexDump, isBinary, toText, visible } from "../../lib/bytes";
import { foldJson, indentJson, type Token } from "../../lib/json";
import type { RecordHeader } from "../../lib/record";

export type Format = "text" | "json" | "hex";

const charactersMax = 1024;
const linesMax = 24;
const hexBytesMax = 256;
const jsonBytesMax = 64 << 10; // JSON can be parsed only whole
const headersMax = 6;
const headerCharactersMax = 64;

export interface Preview {
  tokens: Token[];
  cut: boolean;
  /** Binary data is shown as hex, and other data that is not JSON as text, whatever was asked for. */
  format: Format;
}

export function previewData(data: string, asked: Format, all: boolean, folded: ReadonlySet<number> = new Set()): Preview {
  const length = byteLength(data);
  const format = isBinary(decode(data, charactersMax), length > charactersMax) ? "hex" : asked;
  const json = format === "json" && (all || length <= jsonBytesMax) ? indentJson(toText(decode(data))) : undefined;
  if (json) {
    const tokens = foldJson(json, folded).map((token) => ({ ...token, text: visible(token.text) }));
    return { format, ...(all ? { tokens, cut: false } : beginning(tokens)) };
  }
  const bytes = decode(data, all ? Infinity : format === "hex" ? hexBytesMax : charactersMax);
  const text = format === "hex" ? hexDump(bytes) : visible(toText(bytes, bytes.length < length));
  const shown = all ? text : text.split("\n", linesMax).join("\n");
  return { format, tokens: [{ kind: "layout", text: shown }], cut: bytes.length < length || shown.length < text.length };
}

function beginning(all: Token[]): { tokens: Token[]; cut: boolean } {
  const tokens = [];
  let lines = 1;
  let room = charactersMax;
  for (const token of all) {
    const { text } = token;
    if (text.includes("\n") && ++lines > linesMax) return { tokens, cut: true };
    tokens.push({ ...token, text: text.slice(0, room) });
    room -= text.length;
    if (room < 0) return { tokens, cut: true };
  }
  return { tokens, cut: false };
}

export function previewHeaders(headers: RecordHeader[], all: boolean): { texts: string[]; cut: boolean } {
  const whole = headers
    .slice(0, all ? undefined : headersMax)
    .map(({ key, binaryKey, value, isNull }) =>
      visible(`${binaryKey ? toText(decode(binaryKey)) : key}${isNull ? " (null)" : `=${toText(decode(value))}`}`),
    );
  const texts = whole.map((text) =>
    all || text.length <= headerCharactersMax ? text : `${text.slice(0, headerCharactersMax)}…`,
  );
  return { texts, cut: whole.length < headers.length || texts.some((text, i) => text !== whole[i]) };
}
