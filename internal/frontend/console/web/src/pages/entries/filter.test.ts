import { expect, test } from "vitest";
import { expressionOf } from "./filter";

test.each([
  ["Timeout", '"timeout"'],
  ["can't pay, Émile", `"can't pay, Émile"`],
  ["10.0.0.1:80 C:\\tmp", '"10.0.0.1:80 c:\\\\tmp"'],
  ['"status=500"', '"status=500"'],
  ["json", '"json"'],
])("%s is searched in the text", (typed, literal) => {
  expect(expressionOf(typed)).toBe(`text.lowerAscii().contains(${literal})`);
});

test.each(["", "json.status >= ", "json.paid", "!json.paid", "has(json.a)", '"a" in headers', '"a" == "b"'])(
  "%s is an expression",
  (typed) => {
    expect(expressionOf(typed)).toBe(typed);
  },
);
