import { readFile } from "node:fs/promises";
import { status } from "@grpc/grpc-js";
import { checkString } from "./arguments.js";
import { RefusedError } from "./errors.js";
import { Failure, messageOf } from "./failure.js";
import type { ConnectOptions } from "./nodes.js";

/** Returns the token for one attempt of a call. */
export type TokenSource = () => string | Promise<string>;

export function tokenSourceOf({ token, tokenFile }: ConnectOptions): TokenSource | undefined {
  if (token !== undefined && tokenFile !== undefined) throw new TypeError("token and tokenFile must not be given together");
  const source = tokenFile === undefined ? token : fileSource(checkString("tokenFile", tokenFile));
  if (source === undefined) return undefined;
  if (typeof source !== "function") checkToken(source);
  let hasWorked = false; // until then, a failure is likely a mistake that a retry would only hide
  return async () => {
    try {
      const secret = checkToken(typeof source === "function" ? await source() : source);
      hasWorked = true;
      return secret;
    } catch (cause) {
      if (hasWorked) throw Object.assign(new Failure("get the token", { code: status.UNAVAILABLE, details: messageOf(cause) }), { inDoubt: false, cause });
      throw new RefusedError(`get the token: ${messageOf(cause)}`, "UNAUTHENTICATED", { cause });
    }
  };
}

/** While the file is being replaced, it may be missing or empty. The last token then stays. */
function fileSource(path: string): TokenSource {
  let last: string | undefined;
  return async () => {
    try {
      const text = await readFile(path, "utf8");
      last = /\S+/.exec(text.replaceAll(/#.*/g, ""))?.[0] ?? last;
    } catch (error) {
      if (last === undefined) throw error;
    }
    if (last === undefined) throw new Error(`the file ${path} has none`);
    return last;
  };
}

/** The message does not show the value, which is a secret. */
function checkToken(token: unknown): string {
  const secret = typeof token === "string" ? token.trim() : "";
  if (!/^[!-~]+$/.test(secret)) throw new TypeError("token must be a string of printable ASCII characters, without spaces");
  return secret;
}
