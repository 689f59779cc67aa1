import { byteLength } from "../../lib/bytes";
import { timestamp } from "../../lib/format";
import { keyText } from "../../lib/record";

/** A row shows so many bytes of a key until the user asks for all. */
export const keyBytesShown = 64;
const linkedBytesMax = 1024;
const millisMax = 253_402_200_000_000n; // within the year 9999 in every zone

export function KeyCell({ value, all, link }: { value?: string; all: boolean; link?: (key: string) => string }) {
  if (value === undefined)
    return (
      <td>
        <em>none</em>
      </td>
    );
  const bytes = byteLength(value);
  const text = all || bytes <= keyBytesShown ? keyText(value) : `${keyText(value, keyBytesShown)}…`;
  return (
    <td>
      <span class="key">
        {link && bytes <= linkedBytesMax ? (
          <a href={link(keyText(value))} title="Find the records with this key">
            {text}
          </a>
        ) : (
          text
        )}
      </span>
    </td>
  );
}

/** A producer may send any number. Kafka's -1 stands for none. */
export function producerTime(millis: bigint): string {
  if (millis === -1n) return "none";
  return millis < 0n || millis > millisMax ? `${millis} ms` : timestamp(millis * 1000n);
}
