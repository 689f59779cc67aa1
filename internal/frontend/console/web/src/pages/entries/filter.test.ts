import { expect, test } from "vitest";
import { expressionOf } from "./filter";

test.each([
  ["Timeout", '"timeout"'],
  ["can't pay, 東京", `"can't pay, 東京"`],
  ["user=bob", '"user=bob"'],
  ["key=7 time=5 (ms)", '"key=7 time=5 (ms)"'],
  ["[ERROR] a->b", '"[error] a->b"'],
  ["10.0.0.1:80 C:\\tmp", '"10.0.0.1:80 c:\\\\tmp"'],
  ['"status=500"', '"status=500"'],
  ["json", '"json"'],
])("%s is searched in the text", (typed, literal) => {
  expect(expressionOf(typed)).toBe(`text.lowerAscii().contains(${literal})`);
});

test("letters beyond ASCII are searched in any case", () => {
  expect(expressionOf("école")).toBe('text.matches("(?i)école")');
  expect(expressionOf("Émile (1.5)")).toBe(String.raw`text.matches("(?i)Émile \\(1\\.5\\)")`);
});

test.each([
  'text.contains("a")',
  "size>5",
  "5<lsn",
  "size(text)>5",
  "offset in [17]",
  'key = "a"',
  "jsn.a > 5",
  'headers["a"]',
  "",
  "json.status >= ",
  "json.paid",
  "!json.paid",
  "has(json.a)",
  '"a" in headers',
  '"a" == "b"',
])("%s is an expression", (typed) => {
  expect(expressionOf(typed)).toBe(typed);
});
