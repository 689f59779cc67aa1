// Calls to the node that served the page: POST api/NAME, with JSON both ways.

import { ApiError, silence, type ErrorDetail } from "./errors";
import { storedToken } from "./token";

export interface Options {
  signal?: AbortSignal;
  timeoutMs?: number;
  /** In place of the stored one. */
  token?: string;
}

/** A stream has a heartbeat every 5 s. */
const silenceMs = 15_000;

function noAnswer(): never {
  throw silence();
}

async function post(name: string, request: object, signal: AbortSignal, token = storedToken()): Promise<Response> {
  const headers = new Headers({ "Content-Type": "application/json" });
  if (token) headers.set("Authorization", `Bearer ${token}`);
  const body = JSON.stringify(request, (_, value: unknown) => (typeof value === "bigint" ? String(value) : value));
  const response = await fetch(`api/${name}`, { method: "POST", headers, body, signal }).catch(noAnswer);
  if (response.ok) return response;
  // The listener's own refusals, and those of a proxy, are not JSON.
  if (!response.headers.get("Content-Type")?.includes("json")) {
    throw new ApiError(response.status, { message: (await response.text().catch(noAnswer)).slice(0, 500) || undefined });
  }
  throw new ApiError(response.status, ((await response.json().catch(noAnswer)) as { error?: ErrorDetail }).error ?? {});
}

function either(first: AbortSignal, second?: AbortSignal): AbortSignal {
  return second ? AbortSignal.any([first, second]) : first;
}

export async function call<T>(name: string, request: object, { signal, timeoutMs = 30_000, token }: Options = {}): Promise<T> {
  const response = await post(name, request, either(AbortSignal.timeout(timeoutMs), signal), token);
  return (await response.json().catch(noAnswer)) as T;
}

/** Yields the messages of a streaming call. Leaving the loop frees the connection. */
export async function* stream<T>(name: string, request: object, signal?: AbortSignal): AsyncGenerator<T> {
  const abort = new AbortController();
  const watch = () => setTimeout(() => abort.abort(), silenceMs);
  let watchdog = watch();
  try {
    const response = await post(name, request, either(abort.signal, signal));
    const reader = (response.body ?? noAnswer()).pipeThrough(new TextDecoderStream()).getReader();
    for (let partial = ""; ;) {
      const chunk = (await reader.read().catch(noAnswer)).value ?? noAnswer();
      clearTimeout(watchdog);
      watchdog = watch();
      const lines = chunk.split("\n");
      lines[0] = partial + (lines[0] ?? "");
      partial = lines.pop() ?? "";
      for (const text of lines) {
        const line = JSON.parse(text) as { result?: T; error?: ErrorDetail; end?: boolean };
        if (line.error) throw new ApiError(response.status, line.error);
        if (line.end) return;
        if (line.result) yield line.result;
      }
    }
  } finally {
    clearTimeout(watchdog);
    abort.abort();
  }
}
