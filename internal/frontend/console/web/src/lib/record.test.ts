import { expect, test } from "vitest";
import { encodeText } from "./bytes";
import { asProduced, fieldsOf, keyText, parseKey } from "./record";

const fields = (data: string, ...headers: [string, string][]) =>
  fieldsOf({
    lsn: "1",
    timeMicros: "1",
    data: btoa(data),
    headers: headers.map(([key, value]) => ({ key, value: btoa(value) })),
  });

test("a record's fields are no headers", () => {
  const record = fields(
    "",
    ["kafka.key", ""],
    ["kafka.time", "-1"],
    ["a", ""],
    ["kafka.kafka.key", ""],
    ["kafka.null", "value,1"],
  );
  expect(record).toMatchObject({ key: "", millis: -1n, nullValue: true });
  expect(record.headers.map(asProduced)).toMatchObject([
    { key: "a", isNull: false },
    { key: "kafka.key", isNull: true },
  ]);
  expect(fields("", ["kafka.key", "k"]).nullValue).toBe(false);
});

test("a header that only looks like a field is shown", () => {
  const record = fields("data", ["kafka.key", "a"], ["kafka.key", "b"], ["kafka.time", "noon"], ["kafka.null", "value"]);
  expect(record.nullValue).toBe(false);
  expect(record.headers).toHaveLength(3);
});

test("a key is found by the text that shows it", () => {
  const texts = ["", '""', "0xff", "a\\x41", "DOMAIN\\user", " padded ", "two\nlines", "\u202egrüß", "\ufeffa", "a\\\n"];
  for (const key of [...texts.map(encodeText), btoa("\xff\0\\")]) expect(parseKey(keyText(key))).toBe(key);
  expect(keyText(encodeText("grüß dich"))).toBe("grüß dich");
  expect(keyText(btoa("\0\0\0*"))).toBe("\\x00\\x00\\x00\\x2a");
});
