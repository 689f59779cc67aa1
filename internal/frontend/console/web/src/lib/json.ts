export interface Token {
  kind: "key" | "string" | "literal" | "layout";
  text: string;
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
