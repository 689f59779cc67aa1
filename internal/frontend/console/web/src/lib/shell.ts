function octal(character: string): string {
  return Array.from(new TextEncoder().encode(character), (byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
}

/** Quotes one word for a POSIX shell. */
export function quote(word: string): string {
  // A terminal acts on a pasted control character even within quotes, and a link may contain one.
  if (/(?!\n)[\p{Cc}\p{Bidi_Control}\ufeff]/u.test(word))
    return `$'${word.replace(/[\p{Cc}\p{Bidi_Control}\ufeff'\\]/gu, octal)}'`;
  return /^[\w./:@%+,-][\w./:@%+,=-]*$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}

/** A flag that is true stands alone. One that is false, empty or undefined is left out. */
export type Flags = Record<string, string | string[] | boolean | undefined>;

/** A wpd command line. Only verb is not quoted. */
export function command(verb: string, args: string[] = [], flags: Flags = {}): string {
  const options = Object.entries(flags).flatMap(([name, value]) => {
    if (value === true) return [`--${name}`];
    return value ? [value].flat().flatMap((v) => [`--${name}`, v]) : [];
  });
  // A name may begin with a hyphen, and must not be read as a flag.
  const words = args.some((arg) => arg.startsWith("-")) ? [...options, "--", ...args] : [...args, ...options];
  return ["wpd", verb, ...words.map(quote)].join(" ");
}
