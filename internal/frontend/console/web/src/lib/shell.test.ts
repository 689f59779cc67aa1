import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { command, quote } from "./shell";

test("a shell reads a quoted word back unchanged", () => {
  const words = [
    "orders/eu",
    "",
    "a b",
    "it's",
    '"',
    "$HOME",
    "`true`",
    "a\nb",
    "*",
    "~",
    "=x",
    "!",
    "#",
    "\\",
    "a;b",
    "{a,b}",
    "é",
  ];
  const printed = execFileSync("sh", ["-c", `printf '%s\\0' ${words.map(quote).join(" ")}`], { encoding: "utf8" });
  expect(printed.split("\0").slice(0, -1)).toEqual(words);
});

test("control characters are escaped", () => {
  const word = "a\x03\x1b1\t'\\n\u0085";
  expect(quote(word)).toMatch(/^[ -~]+$/);
  expect(execFileSync("bash", ["-c", `printf %s ${quote(word)}`], { encoding: "utf8" })).toBe(word);
});

test("flags", () => {
  expect(command("read", ["a"], { from: "-5m", where: 'text == "x"', follow: true, to: "", tls: false })).toBe(
    `wpd read a --from -5m --where 'text == "x"' --follow`,
  );
  expect(command("log set", ["a"], { zone: [""] })).toBe("wpd log set a --zone ''");
});

test("a name with a leading hyphen is no flag", () => {
  expect(command("log delete", ["--yes"], { addr: "h:1" })).toBe("wpd log delete --addr h:1 -- --yes");
});
