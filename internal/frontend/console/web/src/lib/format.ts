// Numbers and times for people. The API sends 64-bit numbers as decimal strings.

type Numeric = number | bigint | string;

/** An exact integer with separators. */
export function count(n: Numeric): string {
  return (typeof n === "number" ? Math.round(n) : BigInt(n)).toLocaleString("en-US");
}

export function plural(n: Numeric, one: string, many = `${one}s`): string {
  return `${count(n)} ${Number(n) === 1 ? one : many}`;
}

function threeDigits(n: number): string {
  return String(n >= 100 ? Math.round(n) : Number(n.toPrecision(3)));
}

function scaled(n: number, step: number, units: string[]): string {
  let i = 0;
  for (; n >= step && i < units.length - 1; i++) n /= step;
  return threeDigits(n) + (units[i] ?? "");
}

export function compact(n: number): string {
  return scaled(n, 1000, ["", "k", "M", "G"]);
}

export function size(bytes: Numeric): string {
  return scaled(Number(bytes), 1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB"]);
}

export function duration(micros: Numeric): string {
  const seconds = Number(micros) / 1e6;
  if (seconds < 60) return scaled(Number(micros), 1000, [" µs", " ms", " s"]);
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/** An exact duration, such as "1 day 12 hours". It shows that 6m is not six months. */
export function durationInWords(micros: Numeric): string {
  const units = { day: 86400e6, hour: 3600e6, minute: 60e6, second: 1e6, millisecond: 1e3, microsecond: 1 };
  const words: string[] = [];
  let rest = BigInt(micros);
  for (const [name, length] of Object.entries(units)) {
    if (rest >= length) words.push(plural(rest / BigInt(length), name));
    rest %= BigInt(length);
  }
  return words.join(" ");
}

export function dollars(n: number): string {
  if (n > 0 && n < 0.01) return "< $0.01";
  return n < 100 ? `$${n.toFixed(2)}` : `$${count(n)}`;
}

/** A time in the browser's zone, to the millisecond: 2026-01-31 15:04:05.123. */
export function timestamp(micros: Numeric): string {
  const date = new Date(Math.floor(Number(micros) / 1000));
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return local.toISOString().slice(0, 23).replace("T", " ");
}

/** A time to the second. The API sends 0 for none. */
export function moment(micros: Numeric): string {
  return Number(micros) === 0 ? "never" : timestamp(micros).slice(0, 19);
}
