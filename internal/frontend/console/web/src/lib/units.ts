// Sizes, durations and LSNs as users type them. The forms are those of the CLI's flags.

type Units = [name: string, factor: bigint][];

const second = 1_000_000n;
const durationUnits: Units = [
  ["w", 604800n * second],
  ["d", 86400n * second],
  ["h", 3600n * second],
  ["m", 60n * second],
  ["s", second],
  ["ms", 1000n],
  ["us", 1n],
];
const sizeUnits: Units = [
  ["TiB", 1n << 40n],
  ["GiB", 1n << 30n],
  ["MiB", 1n << 20n],
  ["KiB", 1n << 10n],
  ["B", 1n],
];

function parse(text: string, units: Units): bigint | undefined {
  if (text.trim() === "" || text.trim() === "0") return 0n;
  const [, whole, fraction = "", unit] = /^(\d{1,19})(?:\.(\d{1,9}))? ?([a-z]+)$/i.exec(text.trim()) ?? [];
  const factor = units.find(([name]) => name === unit)?.[1];
  if (whole === undefined || factor === undefined) return undefined;
  const n = (BigInt(whole + fraction) * factor) / 10n ** BigInt(fraction.length);
  return n < 1n << 63n ? n : undefined;
}

/** The inverse of parse: in the largest unit that keeps n exact, and empty for 0. */
function print(n: bigint, units: Units): string {
  const [name, factor] = units.find(([, factor]) => n % factor === 0n) ?? ["", 1n];
  return n === 0n ? "" : `${n / factor}${name}`;
}

function refuse(what: string, text: string, want: string): never {
  throw new Error(`${what} is "${text}"; want ${want}.`);
}

/** Returns microseconds. Empty text is 0. */
export function parseDuration(what: string, text: string): bigint {
  return parse(text, durationUnits) ?? refuse(what, text, "a duration such as 90s, 12h, 7d or 2w");
}

/** Empty text is 0. */
export function parseSize(what: string, text: string): bigint {
  return parse(text, sizeUnits) ?? refuse(what, text, "a size such as 512KiB or 10GiB");
}

export function parseLsn(what: string, text: string): bigint {
  const n = /^\d{1,20}$/.test(text.trim()) ? BigInt(text) : 0n;
  return n > 0n && n < 1n << 64n ? n : refuse(what, text, "a decimal LSN; the first is 1");
}

export const durationText = (micros: string) => print(BigInt(micros), durationUnits.slice(1));
export const sizeText = (bytes: string) => print(BigInt(bytes), sizeUnits);
