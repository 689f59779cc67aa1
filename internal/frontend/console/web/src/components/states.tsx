import type { ComponentChildren } from "preact";
import { isOffline } from "../api/errors";
import type { Query } from "../hooks/use-query";
import { moment } from "../lib/format";
import { Icon } from "./icon";

export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p>{children}</p>}
    </div>
  );
}

export function Loading() {
  return (
    <div class="empty" role="status">
      <span class="spinner" />
      Loading…
    </div>
  );
}

export function Notice({ tone, children }: { tone: "warn" | "bad"; children: ComponentChildren }) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : undefined}>
      <Icon name="alert" />
      <div>{children}</div>
    </div>
  );
}

/** Shows a query's data, or why there is none. Old data stays, below the error that followed it. */
export function Loaded<T>({ query, children }: { query: Query<T>; children: (data: T) => ComponentChildren }) {
  const { data, at = 0, error } = query;
  if (data === undefined) return error ? <Notice tone="bad">{error.message}</Notice> : <Loading />;
  return (
    <>
      {error && (
        <Notice tone={isOffline(error) ? "warn" : "bad"}>
          Not up to date: this is as of {moment(at)}. {error.message}
        </Notice>
      )}
      {children(data)}
    </>
  );
}
