import { expect, test } from "vitest";
import { encodeText } from "../../lib/bytes";
import { previewData, type Format } from "./preview";

function preview(data: string, format: Format, all = false) {
  const { tokens, cut } = previewData(encodeText(data), format, all);
  return { text: tokens.map((token) => token.text).join(""), cut };
}

test("JSON keeps big numbers, repeated keys and their order", () => {
  expect(preview('{"b":12345678901234567890,"1":[1.10,{ }],"b":"\\",:{"}', "json").text).toBe(
    '{\n  "b": 12345678901234567890,\n  "1": [\n    1.10,\n    {}\n  ],\n  "b": "\\",:{"\n}',
  );
});

test("what is not JSON is shown as text", () => {
  expect(preview("{oops", "json")).toEqual({ text: "{oops", cut: false });
});

test("control characters are spelled out", () => {
  expect(preview("a\u202eb\0\tc", "text").text).toBe("a\\u202eb\\u0000\tc");
});

test.each(["text", "json"] as const)("binary data is shown as hex in the format %s", (format) => {
  expect(previewData(btoa("\xde\xad\xbe\xef"), format, false).tokens[0]?.text).toContain("de ad be ef");
  expect(preview("\n\x05hello\x10\x01", format).text).toContain("0a 05 68");
  expect(preview("\x1b[31mred\x1b[0m\r\n", format).text).toContain("red");
});

test("long objects and arrays can be folded", () => {
  const data = encodeText(JSON.stringify({ short: [1], long: Array(100).fill({ a: "[\n" }), last: true }));
  const folds = previewData(data, "json", false).tokens.flatMap(({ fold }) => fold ?? []);
  expect(folds).toHaveLength(2);
  const text = (folded: number[]) =>
    previewData(data, "json", false, new Set(folded))
      .tokens.map((token) => token.text)
      .join("");
  expect(text(folds.slice(1))).toBe('{\n  "short": [\n    1\n  ],\n  "long": [ 100 items ],\n  "last": true\n}');
  expect(text(folds)).toBe("{ 3 keys }");
});

test("hex", () => {
  expect(preview("é!", "hex").text).toBe(`00000000  ${"c3 a9 21".padEnd(47)}  ..!`);
});

test.each(["text", "json", "hex"] as const)("a large entry is cut as %s, until all is asked for", (format) => {
  for (const data of [JSON.stringify("€".repeat(5000)), JSON.stringify(Array(300).fill(1), null, 1)]) {
    const short = preview(data, format);
    const whole = preview(data, format, true);
    expect([short.cut, whole.cut]).toEqual([true, false]);
    expect(short.text.length).toBeLessThan(Math.min(1500, whole.text.length));
    expect(whole.text.startsWith(short.text)).toBe(true);
  }
});
