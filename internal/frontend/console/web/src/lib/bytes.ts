// Entries are bytes, which the API sends as base64.

export function byteLength(base64: string): number {
  return Math.floor((base64.length * 3) / 4) - (base64.endsWith("==") ? 2 : base64.endsWith("=") ? 1 : 0);
}

/** Decodes at most limit bytes, and does not look at the rest. */
export function decode(base64: string, limit = Infinity): Uint8Array<ArrayBuffer> {
  const binary = atob(base64.slice(0, Math.ceil(limit / 3) * 4));
  const bytes = new Uint8Array(Math.min(binary.length, limit));
  for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i);
  return bytes;
}

export function encodeText(text: string): string {
  return btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));
}

/** Invalid UTF-8 becomes U+FFFD. If the bytes were cut, a partial last character is dropped. */
export function toText(bytes: Uint8Array, cut = false): string {
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes, { stream: cut });
}

/** Whether bytes are not UTF-8, or more than a fifth of them are control characters that text does not use. */
export function isBinary(bytes: Uint8Array, cut = false): boolean {
  try {
    new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: cut });
  } catch {
    return true;
  }
  const usual = [0x09, 0x0a, 0x0d, 0x1b];
  return bytes.filter((byte) => byte < 0x20 && !usual.includes(byte)).length > bytes.length / 5;
}

/** Spells out control characters, and those that would reorder the text around them. */
export function visible(text: string): string {
  return text.replace(/(?![\t\n])[\p{Cc}\p{Bidi_Control}\ufeff]/gu, (c) => `\\u${hex(c.charCodeAt(0), 4)}`);
}

function hex(n: number, digits: number): string {
  return n.toString(16).padStart(digits, "0");
}

export function hexDump(bytes: Uint8Array): string {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = [...bytes.subarray(at, at + 16)];
    const pairs = row.map((b) => hex(b, 2)).join(" ");
    const ascii = String.fromCharCode(...row.map((b) => (b >= 32 && b < 127 ? b : 46)));
    lines.push(`${hex(at, 8)}  ${pairs.padEnd(47)}  ${ascii}`);
  }
  return lines.join("\n");
}
