// Three wpd processes on the loopback, with TLS and tokens.

import { execFile, spawn, type ChildProcess } from "node:child_process";
import { randomBytes, randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { Agent, request } from "node:https";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { text } from "node:stream/consumers";
import { connect } from "node:tls";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";

const binary = resolve(process.env.WPD_BINARY ?? "../../../../bin/wpd");
const portsPerNode = 5; // gRPC, Raft, gossip, HTTP, Kafka

export const names = ["n1", "n2", "n3"];

export interface Log {
  id: string;
  firstLsn: string;
  tailLsn: string;
  writer: string;
}

export interface Entry {
  data: string | Buffer;
  headers?: Record<string, string>;
}

async function isFree(port: number): Promise<boolean> {
  const server = createServer().listen(port, "127.0.0.1");
  try {
    await once(server, "listening");
  } catch {
    return false;
  }
  await once(server.close(), "close");
  return true;
}

/** The ports are below the ephemeral ones, so they are still free when a node starts again. */
async function freePorts(count: number): Promise<number> {
  for (let attempt = 0; attempt < 20; attempt++) {
    const first = randomInt(20_000, 32_000);
    const free = await Promise.all(Array.from({ length: count }, (_, i) => isFree(first + i)));
    if (free.every(Boolean)) return first;
  }
  throw new Error(`There are no ${count} free ports in a row.`);
}

export class Cluster {
  readonly root = randomBytes(24).toString("hex");
  /** What the nodes have logged. */
  output = "";
  private readonly dir = mkdtempSync(join(tmpdir(), "wpd-console-"));
  private readonly running = new Map<string, ChildProcess>();
  private readonly agent = new Agent({ keepAlive: true, maxSockets: 64 });
  private firstPort = 0;

  // No variable of the user's shell may point a command at another cluster.
  private readonly env = { HOME: this.dir, WPD_CONTEXTS_FILE: join(this.dir, "contexts.json") };

  async open() {
    this.firstPort = await freePorts(names.length * portsPerNode);
    writeFileSync(join(this.dir, "root.token"), this.root, { mode: 0o600 });
    for (const what of [["ca"], ["gossip"], ...names.map((name) => ["node", name, "--host", "127.0.0.1"])]) {
      await promisify(execFile)(binary, ["cert", ...what, "--dir", "."], { cwd: this.dir, env: this.env });
    }
    await promisify(execFile)(binary, ["key", "generate", "master.key"], { cwd: this.dir, env: this.env });
    this.agent.options.ca = readFileSync(join(this.dir, "ca.crt"));
    await this.startAll();
  }

  async close() {
    this.agent.destroy();
    await Promise.all([...this.running.keys()].map((name) => this.kill(name)));
    rmSync(this.dir, { recursive: true });
  }

  private addr(name: string, offset = 0): string {
    return `127.0.0.1:${this.firstPort + names.indexOf(name) * portsPerNode + offset}`;
  }

  origin(name: string): string {
    return `https://${this.addr(name, 3)}`;
  }

  dialKafka(name: string) {
    const [host, port] = this.addr(name, 4).split(":");
    return connect({ host, port: Number(port), ca: this.agent.options.ca });
  }

  /** Starts the nodes that do not run, and waits until all are ready. */
  async startAll() {
    const stopped = names.filter((name) => !this.running.has(name));
    for (const name of stopped) this.start(name);
    if (stopped.length === 0) return;
    for (const name of names) await this.wpd(["health", "--wait", "120s", "--addr", this.addr(name)]);
  }

  private start(name: string) {
    const flags = {
      "node-id": name,
      "data-dir": name,
      bucket: pathToFileURL(join(this.dir, "objects")).href,
      listen: this.addr(name),
      "raft-listen": this.addr(name, 1),
      "gossip-listen": this.addr(name, 2),
      "http-listen": this.addr(name, 3),
      "kafka-listen": this.addr(name, 4),
      "http-api": true,
      join: names.map((other) => this.addr(other, 2)).join(),
      "bootstrap-expect": names.length,
      "tls-cert": `${name}.crt`,
      "tls-key": `${name}.key`,
      "tls-ca": "ca.crt",
      "gossip-key-file": "gossip.key",
      "root-token-file": "root.token",
      "key-store": pathToFileURL(join(this.dir, "keys")).href,
      "master-key-file": "master.key",
      "log-level": "warn",
    };
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${String(value)}`);
    const child = spawn(binary, ["serve", ...args], { cwd: this.dir, env: this.env, stdio: ["ignore", "ignore", "pipe"] });
    child.stderr.on("data", (chunk: Buffer) => (this.output += `${name}: ${chunk.toString()}`));
    child.on("exit", () => this.running.delete(name));
    this.running.set(name, child);
  }

  /** Kills a node, and returns the signal that it died of. */
  async kill(name: string): Promise<string | null> {
    const child = this.running.get(name);
    if (!child) throw new Error(`Node ${name} does not run.`);
    const exited = once(child, "exit");
    child.kill("SIGKILL");
    await exited;
    return child.signalCode;
  }

  /** Starts a command as root. The promise has its output, and its process as child. */
  command(args: string[], program = binary) {
    const env = {
      ...this.env,
      WPD_ADDR: names.map((name) => this.addr(name)).join(),
      WPD_TLS_CA: "ca.crt",
      WPD_TOKEN: this.root,
    };
    return promisify(execFile)(program, args, { cwd: this.dir, env, timeout: 280_000 });
  }

  async wpd(args: string[], input = ""): Promise<string> {
    const run = this.command(args);
    run.child.stdin?.end(input || undefined);
    return (await run).stdout.trim();
  }

  /** Runs a wpd command that the console offers to copy. */
  async shell(line: string): Promise<string> {
    return (await this.command(["-c", `wpd() { "$0" "$@"; }; ${line}`, binary], "/bin/sh")).stdout.trim();
  }

  token(name: string, ...grants: string[]): Promise<string> {
    return this.wpd(["token", "create", name, ...grants.flatMap((grant) => ["--allow", grant])]);
  }

  private send(method: string, path: string, more: Record<string, string>, body?: string): Promise<string> {
    const node = names.find((name) => this.running.has(name)) ?? "n1";
    const headers = { authorization: `Bearer ${this.root}`, ...more };
    return new Promise<string>((done, fail) => {
      request(this.origin(node) + path, { method, agent: this.agent, headers }, (response) => {
        text(response).then((got) => ((response.statusCode ?? 0) < 300 ? done(got) : fail(new Error(`${path}: ${got}`))), fail);
      })
        .on("error", fail)
        .end(body);
    });
  }

  /** Makes a call of the console as root, which is much cheaper than a process. */
  async call<T>(method: string, body: object): Promise<T> {
    return JSON.parse(
      await this.send("POST", `/ui/api/${method}`, { "content-type": "application/json" }, JSON.stringify(body)),
    ) as T;
  }

  /** Previews a change and confirms it, as a dialog does. */
  async change(method: string, request: object) {
    const { effect } = await this.call<{ effect: object }>("console/Preview", { method, request });
    await this.call("console/Confirm", { method, request, shown: effect });
  }

  /** Makes a request of the HTTP API, without a body. */
  async stream(method: string, name: string, headers: Record<string, string>) {
    await this.send(method, `/v1/stream/${name}`, headers);
  }

  /** Pulls or answers, as a worker does with the HTTP API. */
  subscription(path: string, query: Record<string, string>): Promise<string> {
    return this.send("POST", `/v1/subscription/${path}?${new URLSearchParams(query).toString()}`, {});
  }

  async log(name: string): Promise<Log> {
    return (await this.call<{ log: Log }>("wpd.log.v1.LogService/GetLog", { name })).log;
  }

  async create(name: string, entries: Entry[] = [], config = {}) {
    await this.call("wpd.log.v1.LogService/CreateLog", { name, config });
    if (entries.length > 0) await this.append(name, entries);
  }

  async append(log: string, entries: Entry[]) {
    const base64 = (data: string | Buffer) => Buffer.from(data).toString("base64");
    await this.call("wpd.log.v1.EntryService/AppendEntries", {
      log,
      entries: entries.map(({ data, headers = {} }) => ({
        data: base64(data),
        headers: Object.entries(headers).map(([key, value]) => ({ key, value: base64(value) })),
      })),
    });
  }
}
