// An entry as a Kafka record. Headers whose keys begin with "kafka." hold the record's other fields; see docs/kafka/README.md.

import type { Entry, Header } from "../api/entries";
import { byteLength, decode, encodeText, isBinary, toText } from "./bytes";

export interface RecordHeader extends Header {
  isNull?: boolean;
}

export interface RecordFields {
  /** In base64. An empty key is a key. */
  key?: string;
  /** The producer's timestamp. */
  millis?: bigint;
  nullValue: boolean;
  headers: RecordHeader[];
}

/** A header that is not a well-formed field stays a header. */
export function fieldsOf({ headers, data }: Entry): RecordFields {
  const last = headers.at(-1);
  const listed = last?.key === "kafka.null" ? atob(last.value) : "";
  const wellFormed = /^(value|\d+)(,\d+)*$/.test(listed) && (data === "" || !listed.startsWith("value"));
  const nulls = new Set(listed.split(","));
  const fields: RecordFields = { nullValue: data === "" && nulls.has("value"), headers: [] };
  for (const header of wellFormed ? headers.slice(0, -1) : headers) {
    const { key, value } = header;
    if (key === "kafka.key" && fields.key === undefined) fields.key = value;
    else if (key === "kafka.time" && fields.millis === undefined && /^-?\d{1,19}$/.test(atob(value))) {
      fields.millis = BigInt(atob(value));
    } else fields.headers.push({ ...header, isNull: value === "" && nulls.has(String(fields.headers.length)) });
  }
  return fields;
}

/** A record's own header is stored with "kafka." twice if it begins with that. */
export const asProduced = (header: RecordHeader) => ({ ...header, key: header.key.replace(/^kafka\.(?=kafka\.)/, "") });

const emptyKey = '""';

export const escaped = (bytes: Uint8Array) => Array.from(bytes, (b) => `\\x${b.toString(16).padStart(2, "0")}`).join("");

/** Writes up to limit bytes of a key so that parseKey reads them back. Bytes that would not be seen become \xNN. */
export function keyText(key: string, limit = Infinity): string {
  if (key === "") return emptyKey;
  const bytes = decode(key, limit);
  const cut = bytes.length < byteLength(key);
  if (isBinary(bytes, cut)) return escaped(bytes);
  return toText(bytes, cut).replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]|^ | $|^"(?="$)|\\(?=x[\da-fA-F]{2})/gu, (c) =>
    escaped(new TextEncoder().encode(c)),
  );
}

/** Returns base64. */
export function parseKey(text: string): string {
  if (text === emptyKey) return "";
  return btoa(atob(encodeText(text)).replace(/\\x([\da-fA-F]{2})/g, (_, hex: string) => String.fromCharCode(parseInt(hex, 16))));
}
