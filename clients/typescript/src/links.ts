// A link carries a JWT with an Ed25519 signature. The key is derived from the secret of the client's token.
import { createPrivateKey, createPublicKey, hkdfSync, sign } from "node:crypto";
import { ignore } from "./abort.js";
import { type CallOptions, checkInteger, checkName, checkOptions, checkString } from "./arguments.js";
import { Attempts, repeat } from "./attempts.js";
import { RefusedError } from "./errors.js";
import type { Nodes } from "./nodes.js";

export interface LinkOptions extends CallOptions {
  /** How long the link is valid. The default is 15 minutes, and the most is 7 days. */
  lifetimeMs?: number | undefined;
}

const what = "make a link";
/** What precedes the seed of an Ed25519 key in PKCS #8: see RFC 8410. */
const pkcs8Prefix = Buffer.from("302e020100300506032b657004220420", "hex");

export async function makeLink(nodes: Nodes, baseUrl: string, scope: "log" | "prefix", name: string, options: LinkOptions): Promise<string> {
  checkOptions(options, "lifetimeMs");
  checkName(`the link's ${scope}`, name);
  const lifetimeMs = checkInteger("lifetimeMs", options.lifetimeMs ?? 15 * 60_000, 1, 7 * 24 * 3600_000);
  const isBase = /^https?:\/\/[^/?#\s][^?#\s]*$/.test(checkString("baseUrl", baseUrl)) && URL.canParse(baseUrl);
  if (!isBase) throw new TypeError("baseUrl must be that of the HTTP API, such as https://logs.example.com, without a query or a fragment");

  const { secret, clusterId } = await checkSigner(nodes, options.signal);
  const jwt = signClaims(secret, { aud: clusterId, exp: Math.ceil((Date.now() + lifetimeMs) / 1000), [scope]: name });
  const entries = `${baseUrl.replace(/\/+$/, "")}/v1/entries`;
  const escaped = name.split("/").map(encodeURIComponent).join("/");
  return scope === "log" ? `${entries}/${escaped}?link=${jwt}` : `${entries}?prefix=${escaped}&link=${jwt}`;
}

/** Only the first link of a token needs a node, so that a useless token shows here and not in a browser. */
async function checkSigner(nodes: Nodes, signal: AbortSignal | undefined) {
  using attempts = new Attempts(nodes, what, signal);
  attempts.startTimer();
  const known = nodes.linkSigner;
  if (known && known.secret === (await attempts.askForToken().catch(ignore))) return known; // after a failure, repeat asks again
  attempts.progressed(); // repeat has its own timer
  nodes.linkSigner = await repeat(nodes, { what, signal: attempts.signal }, async (node, attempt) => {
    if (!attempt.token?.startsWith("wpd_")) {
      const problem = "a link is signed with the secret of a stored token, and this client has none (OIDC, certificates and the root token cannot sign)";
      throw new RefusedError(`${what}: ${problem}: create a token with wpd token create, and connect with it`, "INVALID");
    }
    const { clusterId, signsLinks } = await node.hello(attempt);
    if (signsLinks) return { secret: attempt.token, clusterId };
    const advice = "once all nodes run 0.9 or later and wpd cluster upgrade has raised the feature level to 9, create a new token with wpd token create";
    throw new RefusedError(`${what}: this token cannot sign links: ${advice}`, "INVALID");
  });
  return nodes.linkSigner;
}

function signClaims(secret: string, claims: object): string {
  const seed = Buffer.from(hkdfSync("sha256", secret, "", "wpd link key v1", 32));
  const key = createPrivateKey({ key: Buffer.concat([pkcs8Prefix, seed]), format: "der", type: "pkcs8" });
  const header = { alg: "EdDSA", kid: createPublicKey(key).export({ format: "jwk" }).x, typ: "wpd-link+jwt" };
  const signed = [header, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${sign(null, Buffer.from(signed), key).toString("base64url")}`;
}
