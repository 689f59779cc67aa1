// Drives the chat in Chromium, against a node that requires tokens. The page and the node have different origins.
import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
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

/** Creates an empty bucket, and returns the flags of a node that uses it. */
function newStorage(name: string): string[] {
  mkdirSync(join(dir, name));
  return ["--bucket", `file://${dir}/${name}`, "--data-dir", join(dir, `${name}-data`), "--node-id", "n1"];
}

async function startNode(storage: string[], listen: string, httpListen: string) {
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

/** Returns a page that runs the manual's snippet as it is printed. */
function manualPage(): string {
  const manual = readFileSync(join(import.meta.dirname, "../../../docs/use/http.md"), "utf8");
  const snippet = /\/\/ The page: .*?(?=```)/s.exec(manual)?.[0];
  assert.ok(snippet);
  return `<!doctype html><p role="status"></p><ol></ol><script type="module">
    const list = document.querySelector("ol");
    const clear = () => list.replaceChildren();
    const say = (text) => (document.querySelector("p").textContent = text);
    function show(entry) {
      const { author, text } = JSON.parse(entry.data);
      list.appendChild(document.createElement("li")).textContent = author + " " + text;
    }
    ${snippet}</script>`;
}

await test("the chat", async (t) => {
  t.after(async () => {
    await Promise.all(children.map((child) => stop(child, "SIGKILL")));
    rmSync(dir, { recursive: true });
  });
  const storage = newStorage("bucket");
  writeFileSync(rootToken, randomBytes(32).toString("hex"), { mode: 0o600 });
  let node = await startNode(storage, "127.0.0.1:0", "127.0.0.1:0");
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
      await setTimeout(downMs); // the link expires meanwhile, so the reconnection is refused
      node = await startNode(storage, node.listen, node.httpListen);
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

  await t.test("takes a trim for the beginning of the room", async () => {
    const all: string[] = [];
    append(100, "trimmed", all);
    await page.goto(`${backend}?room=trimmed`);
    await eventually(() => statusOf(page), "Live");
    asRoot(["log", "trim", "chat/trimmed", "--before", "80", "--yes"]);
    const older = page.waitForResponse(/&backward/);
    await page.locator("#top").scrollIntoViewIfNeeded();
    const response = await older;
    assert.equal(response.status(), 200);
    assert.equal(await response.headerValue("Stream-Next-Offset"), null);
    append(1, "trimmed", all);
    await eventually(() => shown(page), all.slice(50));
  });

  // From here on, the example and the manual's snippet show the same room.
  const manual = await browser.newPage();
  manual.on("pageerror", (error) => errors.push(error));
  const room: string[] = [];
  let linkFaults: ("dropped" | 503)[] = [];
  // The snippet's page is the backend's, so that the browser lets it reach the loopback. Only its content is replaced.
  await manual.route(`${backend}page.js`, (route) => route.fulfill({ contentType: "text/javascript", body: "" }));
  await manual.route(`${backend}link`, (route) => {
    const fault = linkFaults.shift();
    if (fault === "dropped") return route.abort();
    return fault ? route.fulfill({ status: fault, body: "no link" }) : route.continue({ url: `${backend}link?room=both` });
  });
  const openBoth = async () => {
    await page.goto(`${backend}?room=both`);
    await manual.goto(backend);
    await manual.setContent(manualPage());
  };
  const bothShow = async (want: string[]) => {
    await eventually(() => shown(page), want);
    await eventually(() => shown(manual), want);
  };
  const bothSay = async (want: RegExp) => {
    for (const each of [page, manual]) await each.getByRole("status").filter({ hasText: want }).waitFor({ timeout: patienceMs });
  };

  await t.test("the manual's page outlasts a failing backend", async () => {
    append(3, "both", room);
    await openBoth();
    await bothShow(room);
    linkFaults = ["dropped", 503];
    await eventually(() => linkFaults.length, 0);
    append(1, "both", room);
    await bothShow(room);
  });

  await t.test("starts anew after a recovery has lost messages", async () => {
    const backup = join(dir, "backup");
    mkdirSync(backup);
    asRoot(["backup", "--to", backup]);
    append(5, "both", room);
    await bothShow(room);
    await stop(node.child, "SIGKILL");
    const recovered = newStorage("recovered");
    execFileSync(wpd, ["cluster", "recover", "--from", backup, ...recovered, "--yes"], { env: cleanEnv, stdio: "pipe" });
    node = await startNode(recovered, node.listen, node.httpListen);
    room.length -= 5;
    asRoot(["token", "resume", "chat2"]);
    append(2, "both", room);
    await bothShow(room);
  });

  await t.test("starts anew in a room that was deleted and created again", async () => {
    asRoot(["log", "delete", "chat/both", "--yes"]);
    room.length = 0;
    append(1, "both", room);
    await bothShow(room);
  });

  await t.test("says why a link is refused", async () => {
    for (const each of [page, manual]) {
      await each.route("**/link*", async (route) => {
        const fresh = await (await fetch(`${backend}link?room=both`)).text();
        await route.fulfill({ body: fresh.replace("chat/both", "chat/lobby") });
      });
    }
    await bothSay(/^(?!Reconnecting).*only for log/);
    for (const each of [page, manual]) await each.unroute("**/link*");
  });

  await t.test("stops at the end of a closed room", async () => {
    await openBoth();
    await bothSay(/Live/);
    const closed = await fetch(`http://${node.httpListen}/v1/stream/chat/both`, {
      method: "POST",
      headers: { Authorization: `Bearer ${readFileSync(rootToken, "utf8")}`, "Stream-Closed": "true" },
    });
    assert.equal(closed.status, 204);
    await bothSay(/closed/i);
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
