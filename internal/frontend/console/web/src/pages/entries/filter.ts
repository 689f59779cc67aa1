/** What only an expression has: an operator, a call, an index, or a field of an entry. */
const syntax = /[=<>()[\]]|&&|\|\||^!|^tombstone$|\b(json|headers)\.\w|\bin (json|headers)\b/;

/** Returns the CEL expression for what was typed as a filter. Plain words, or anything in quotes, are searched in the text. */
export function expressionOf(typed: string): string {
  const quoted = /^"([^"]*)"$|^'([^']*)'$/.exec(typed);
  if (!typed || (!quoted && syntax.test(typed))) return typed;
  const words = (quoted?.[1] ?? quoted?.[2] ?? typed).replace(/[A-Z]/g, (letter) => letter.toLowerCase());
  return `text.lowerAscii().contains(${JSON.stringify(words)})`;
}
