import assert from "node:assert/strict";
import { mkdtempDisposable, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { ErrorReason } from "../src/generated/wpd/log/v1/error.js";
import { connect } from "../src/index.js";
import { always, nodeError, startFake } from "./fake-node.js";

type Unary = grpc.ServerUnaryCall<unknown, unknown>;
type Done = grpc.sendUnaryData<unknown>;

const unauthenticated = nodeError(grpc.status.UNAUTHENTICATED, { reason: ErrorReason.ERROR_REASON_UNAUTHENTICATED });
const tokenOf = ({ metadata }: { metadata: grpc.Metadata }) => String(metadata.get("authorization")[0]).replace("Bearer ", "");

test("a follower goes on with a new token, and fails with a refused one", async (t) => {
  const sent: string[] = [];
  let token = "old";
  function readEntries(call: grpc.ServerWritableStream<unknown, unknown>) {
    sent.push(tokenOf(call));
    token = "new";
    call.emit("error", unauthenticated);
  }
  const { log } = await startFake(t, { readEntries }, { token: () => Promise.resolve(token) });
  await assert.rejects(log.read({ follow: true }).next(), { reason: "UNAUTHENTICATED" });
  assert.deepEqual(sent, ["old", "new"]);
});

test("a token file is read again, and its last token outlasts its replacement", async (t) => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "wpd-"));
  const tokenFile = join(directory.path, "token");
  await assert.rejects(connect("127.0.0.1:1", { tokenFile }), { reason: "UNAUTHENTICATED", message: /ENOENT/ });
  await writeFile(tokenFile, "# a comment\n first second\n");
  const sent: string[] = [];
  function getTail(call: Unary, done: Done) {
    sent.push(tokenOf(call));
    done(null, {});
  }
  const { log } = await startFake(t, { getTail }, { tokenFile });
  for (const change of [() => rm(tokenFile), () => writeFile(tokenFile, ""), () => writeFile(tokenFile, "third")]) {
    await change();
    await log.tail();
  }
  assert.deepEqual(sent, ["first", "first", "third"]);
});

test("a function that has worked is asked again after a failure, also when the node has refused the last token", async (t) => {
  const sent: string[] = [];
  const token = t.mock.fn(() => "old");
  const failOnce = () => token.mock.mockImplementationOnce(() => assert.fail("the vault is closed"));
  function readEntries(call: grpc.ServerWritableStream<unknown, unknown>) {
    sent.push(tokenOf(call));
    if (tokenOf(call) === "new") return void call.end();
    token.mock.mockImplementation(() => "new");
    failOnce();
    call.emit("error", unauthenticated);
  }
  const { log } = await startFake(t, { readEntries }, { token });
  failOnce();
  assert.equal((await log.read({ follow: true }).next()).done, true);
  assert.deepEqual(sent, ["old", "new"]);
});

test("a function that keeps failing ends a change after the timeout, and not in doubt", async (t) => {
  const token = t.mock.fn(() => secret);
  const { client, log } = await startFake(t, {}, { token, timeoutMs: 1500 });
  token.mock.mockImplementation(() => assert.fail("the vault is closed"));
  const calls = [log.trim(1n), log.append("a"), client.link(base, "a")];
  await Promise.all(calls.map((call) => assert.rejects(call, { name: "UnavailableError", message: /the vault is closed/ })));
});

test("a function that gives no token fails connect", async () => {
  const cause = new Error("the vault is closed");
  await assert.rejects(connect("127.0.0.1:1", { token: () => Promise.reject(cause) }), { cause });
  await assert.rejects(connect("127.0.0.1:1", { token: () => new Promise(() => undefined), timeoutMs: 10 }), /the token's source or the node does not answer/);
  await assert.rejects(connect("node.test:1", { token: () => assert.fail() }), /needs the option tls/);
});

const secret = "wpd_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8";
const base = "https://logs.example.com/wpd/";

test("a link has the signature that Go makes, and only the first one asks a node", async (t) => {
  const hello = t.mock.fn(always({ clusterId: "0f8fad5b-d9cb-469f-a165-70867728950e", signsLinks: true }));
  const { client } = await startFake(t, { hello }, { token: secret });
  t.mock.timers.enable({ apis: ["Date"], now: 1_800_000_000_000 - 15 * 60_000 });
  const link = new URL(await client.link(base, "chat/user:ann+1@example.com"));
  assert.equal(decodeURIComponent(link.pathname), "/wpd/v1/entries/chat/user:ann+1@example.com");
  assert.equal(link.search.split(".")[2], "aenzaGybU8o0QtD0G11FviEYkWW-LSLCPUuimAh5sBigedg6FG6Lqs_MVhVT9Y4XUgZJzpvwDoxrw-Zpv3QdBw");

  hello.mock.resetCalls();
  assert.equal(new URL(await client.prefixLink(base, "a+b/")).searchParams.get("prefix"), "a+b/");
  assert.equal(hello.mock.callCount(), 0);
});

test("a link that could not work is refused", async (t) => {
  let token = secret;
  const { client } = await startFake(t, {}, { token: () => token });
  await assert.rejects(client.prefixLink(base, ""), RangeError);
  await assert.rejects(client.link(base, "a", { lifetimeMs: 8 * 24 * 3600_000 }), RangeError);
  for (const wrong of ["logs.example.com", "ftp://a", "http:///a", "http://a?b", "http://a#b"]) await assert.rejects(client.link(wrong, "a"), TypeError);
  await assert.rejects(client.link(base, "a"), { reason: "INVALID", message: /this token cannot sign/ });
  token = "a.jwt.of-oidc";
  await assert.rejects(client.link(base, "a"), { reason: "INVALID", message: /this client has none/ });
});
