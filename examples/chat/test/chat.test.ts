// Drives the chat in Chromium, against a node that requires tokens. The page and the node have different origins.
import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { chromium, type Page } from "playwright-core";

const wpd = process.env.WPD_BINARY ?? "wpd";
/** wpd takes its settings from the variables that begin with WPD_, and refuses unknown ones. */
const cleanEnv = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("WPD_")));
const linkSeconds = 4;
const patienceMs = 90_000;

const dir = mkdtempSync(join(tmpdir(), "wpd-chat-"));
const rootToken = join(dir, "root.token");
const chatToken = join(dir, "chat.token");
const children: ChildProcess[] = [];
/** All that the node and the backend have printed. */
let printed = "";

/** Waits until a function returns a value. */
async function eventually<T>(get: () => T | Promise<T>, want: T): Promise<void> {
  const deadline = Date.now() + patienceMs;
  while (!isDeepStrictEqual(await get(), want) && Date.now() < deadline) await setTimeout(50);
  assert.deepEqual(await get(), want);
}

/** Starts a program, and returns it with its first line that matches. */
async function start(command: string, args: string[], ready: RegExp, env: NodeJS.ProcessEnv = {}) {
  const child = spawn(command, args, { env: { ...cleanEnv, ...env } });
  children.push(child);
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8").on("data", (chunk: string) => {
      output += chunk;
      printed += chunk;
    });
  }
  await eventually(() => ready.test(output) || child.exitCode !== null, true);
  const line = ready.exec(output)?.[0].trim();
  assert.ok(line, output);
  return { child, line };
}

async function stop(child: ChildProcess, signal: NodeJS.Signals): Promise<void> {
  if (child.kill(signal)) await once(child, "exit");
}

async function startNode(listen: string, httpListen: string) {
  const storage = ["--bucket", `file://${dir}/bucket`, "--data-dir", join(dir, "data")];
  const listeners = ["--listen", listen, "--http-listen", httpListen, "--http-api", "--root-token-file", rootToken];
  const logging = ["--log-format", "json", "--log-level", "debug"];
  const { child, line } = await start(wpd, ["serve", ...storage, ...listeners, ...logging], /.*"wpd is open".*\n/);
  const addresses = JSON.parse(line) as { listen: string; http_listen: string };
  return { child, listen: addresses.listen, httpListen: addresses.http_listen };
}

function launchBrowser() {
  const executablePath = (process.env.PATH ?? "")
    .split(delimiter)
    .map((folder) => join(folder, "chromium"))
    .find(existsSync);
  assert.ok(executablePath, "the test needs chromium on PATH");
  // The browser talks only to the loopback.
  const args = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server", "--disable-background-networking", "--disable-gpu"];
  return chromium.launch({ executablePath, args });
}

const shown = (page: Page) => page.locator("li").allTextContents();
const statusOf = (page: Page) => page.getByRole("status").textContent();

await test("the chat", async (t) => {
  t.after(async () => {
    await Promise.all(children.map((child) => stop(child, "SIGKILL")));
    rmSync(dir, { recursive: true });
  });
  mkdirSync(join(dir, "bucket"));
  writeFileSync(rootToken, randomBytes(32).toString("hex"), { mode: 0o600 });
  let node = await startNode("127.0.0.1:0", "127.0.0.1:0");
  const asRoot = (args: string[], input = "") =>
    execFileSync(wpd, [...args, "--addr", node.listen, "--token-file", rootToken], { input, env: cleanEnv, stdio: "pipe", encoding: "utf8" });
  const createToken = (name: string) => {
    writeFileSync(chatToken, asRoot(["token", "create", name, "--allow", "create,append,read:chat/*"]), { mode: 0o600 });
  };
  createToken("chat");
  const { line: backend } = await start(process.execPath, [join(import.meta.dirname, "../server.ts")], /^http:.*\n/m, {
    WPD_ADDR: node.listen,
    LINK_BASE_URL: `http://${node.httpListen}`,
    WPD_TOKEN_FILE: chatToken,
    LINK_SECONDS: String(linkSeconds),
    PORT: "0",
  });

  const history: string[] = [];
  /** Appends numbered messages without the backend. */
  const append = (count: number, room = "lobby", to = history) => {
    const texts = Array.from({ length: count }, (_, i) => `message ${to.length + i + 1}`);
    asRoot(["append", `chat/${room}`, "--create"], texts.map((text) => `${JSON.stringify({ author: "ann", text })}\n`).join(""));
    to.push(...texts.map((text) => `ann ${text}`));
  };

  const browser = await launchBrowser();
  t.after(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 800, height: 600 } });
  page.setDefaultTimeout(patienceMs);
  const errors: Error[] = [];
  page.on("pageerror", (error) => errors.push(error));
  const send = async (author: string, text: string) => {
    await page.getByLabel("Your name").fill(author);
    await page.getByLabel("Message", { exact: true }).fill(text);
    await page.getByRole("button", { name: "Send" }).click();
    history.push(`${author} ${text}`);
  };
  /** Waits until the page asks for a link, and keeps that from it while a function runs. */
  const withoutLink = async (meanwhile: () => void) => {
    const asked = Promise.withResolvers<undefined>();
    const done = Promise.withResolvers<undefined>();
    await page.route("**/link*", (route) => {
      asked.resolve(undefined);
      return done.promise.then(() => route.continue());
    }, { times: 1 });
    await asked.promise;
    meanwhile();
    done.resolve(undefined);
  };
  const hidden = 80; // messages before the first that the page shows
  const showsAllSinceItOpened = () => eventually(() => shown(page), history.slice(hidden));

  await t.test("opens the last 50 messages", async () => {
    append(hidden + 50);
    await page.goto(backend);
    await eventually(() => statusOf(page), "Live");
    await showsAllSinceItOpened();
  });

  await t.test("follows, and keeps text as text", async () => {
    await send("<i>bob</i>", `<img src=x onerror="throw 1"> & 😀 +%20`);
    await showsAllSinceItOpened();
    assert.equal(await page.locator("li img, li i").count(), 0);
  });

  await t.test("resumes after a link's expiry, with more than a page in between", async () => {
    await withoutLink(() => append(60));
    await showsAllSinceItOpened();
  });

  for (const [signal, downMs] of [["SIGTERM", 0], ["SIGKILL", (linkSeconds + 1) * 1000]] as const) {
    await t.test(`resumes after ${signal} and ${downMs} ms without the node`, async () => {
      await stop(node.child, signal);
      await setTimeout(downMs); // the link expires meanwhile, so the page gets a status and no event
      node = await startNode(node.listen, node.httpListen);
      append(3);
      await showsAllSinceItOpened();
      await send("bob", `back after ${signal}`);
      await showsAllSinceItOpened();
    });
  }

  await t.test("resumes after the backend's token is replaced", async () => {
    createToken("chat2");
    asRoot(["token", "revoke", "chat"]);
    append(1);
    await showsAllSinceItOpened();
  });

  await t.test("scrolls back in pages", async () => {
    await page.locator("#top").scrollIntoViewIfNeeded();
    await eventually(() => shown(page), history.slice(hidden - 50));
    await page.locator("#top").scrollIntoViewIfNeeded();
    await eventually(() => shown(page), history);
  });

  await t.test("misses nothing in a room that was empty", async () => {
    const all: string[] = [];
    await page.goto(`${backend}?room=new`);
    await eventually(() => statusOf(page), "Live");
    await withoutLink(() => append(60, "new", all));
    await eventually(() => shown(page), all);
  });

  await t.test("gives a link for one room only, and logs none", async () => {
    const link = await (await fetch(`${backend}link?room=new`)).text();
    const other = await fetch(link.replace("chat/new", "chat/lobby"));
    assert.match(await other.text(), /only for log|has expired/);
    assert.equal((await fetch(`${backend}link?room=../x`)).status, 400);
    assert.doesNotMatch(printed, /eyJ/);
    assert.deepEqual(errors, []);
  });
});
