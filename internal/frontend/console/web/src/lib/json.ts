import { plural } from "./format";

export interface Token {
  kind: "key" | "string" | "literal" | "layout";
  text: string;
  /** Set where a long object or array begins: its place among all tokens. */
  fold?: number;
}

const indentMax = 32; // without a bound, deep nesting makes the output quadratic

/**
 * Indents a JSON text, or returns undefined if it is none. It copies the tokens instead of
 * printing parsed values, so big integers, repeated keys and the order of keys stay as they are.
 */
export function indentJson(source: string): Token[] | undefined {
  try {
    JSON.parse(source);
  } catch {
    return undefined;
  }
  const words = source.match(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g) ?? [];
  let depth = 0;
  const newline = (change: number) => "\n" + "  ".repeat(Math.min((depth += change), indentMax));
  return words.map((text, i): Token => {
    if (text === "{" || text === "[") return { kind: "layout", text: text + newline(1) };
    if (text === "}" || text === "]") return { kind: "layout", text: newline(-1) + text };
    if (text === ",") return { kind: "layout", text: text + newline(0) };
    if (text === ":") return { kind: "layout", text: ": " };
    if (text.startsWith('"')) return { kind: words[i + 1] === ":" ? "key" : "string", text };
    return /^[{[]/.test(text) ? { kind: "layout", text: text.replace(/\s/g, "") } : { kind: "literal", text };
  });
}

const foldLinesMin = 6;

const opens = ({ kind, text }: Token) => kind === "layout" && /^[{[]\n/.test(text);
const closes = ({ kind, text }: Token) => kind === "layout" && text.startsWith("\n");

/** Marks the long objects and arrays of indented JSON, and replaces the folded ones with the number of their members. */
export function foldJson(all: Token[], folded: ReadonlySet<number>): Token[] {
  const out: Token[] = [];
  const open: { at: number; from: number; line: number; members: number; text: string }[] = [];
  let line = 0;
  all.forEach((token, at) => {
    out.push(token);
    if (token.kind !== "layout" || !token.text.includes("\n")) return;
    line++;
    const inner = open.at(-1);
    if (opens(token)) open.push({ at, from: out.length - 1, line, members: 1, text: token.text });
    else if (inner && !closes(token)) inner.members++;
    else if (inner) {
      open.pop();
      if (line - inner.line < foldLinesMin) return;
      let { text } = inner;
      if (folded.has(inner.at)) {
        out.length = inner.from;
        text = text.startsWith("{") ? `{ ${plural(inner.members, "key")} }` : `[ ${plural(inner.members, "item")} ]`;
      }
      out[inner.from] = { kind: "layout", text, fold: inner.at };
    }
  });
  return out;
}
