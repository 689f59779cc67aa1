const variable = String.raw`\b(lsn|time|size|headers|text|json|key|tombstone|offset|timestamp)\b`;

/** What only an expression has. A single =, a bracket or a variable's name alone also occurs in ordinary text. */
const syntax = new RegExp(
  [
    String.raw`[=!<>]=|&&|\|\||\s[<>]\s|^!|^tombstone$`,
    String.raw`\b(json|headers)(\.\w|\[)|\bin (json|headers)\b`,
    String.raw`${variable}(\s*[<>]| = | in \[|\.\w+\()|[<>]${variable}|\w\(${variable}\)`,
  ].join("|"),
);

/** Returns the CEL expression for what was typed as a filter. Plain words, or anything in quotes, are searched in any case. */
export function expressionOf(typed: string): string {
  const quoted = /^"([^"]*)"$|^'([^']*)'$/.exec(typed);
  if (!typed || (!quoted && syntax.test(typed))) return typed;
  const words = quoted?.[1] ?? quoted?.[2] ?? typed;
  // A regular expression costs more, but only it knows the cases of letters beyond ASCII.
  if (/(?!\p{ASCII})\p{Cased}/u.test(words)) {
    return `text.matches(${JSON.stringify("(?i)" + words.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"))})`;
  }
  return `text.lowerAscii().contains(${JSON.stringify(words.toLowerCase())})`;
}
