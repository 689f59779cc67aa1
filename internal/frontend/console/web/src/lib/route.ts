// All state of a view is in the URL's hash, as #/page?key=value, so that a link shows the same view.

export type Params = Record<string, string | undefined>;

export interface Route {
  page: string;
  params: Params;
}

export function parseRoute(hash: string): Route {
  const [, page = "", query = ""] = /^#?\/?([^?]*)\??(.*)$/s.exec(hash) ?? [];
  return { page, params: Object.fromEntries(new URLSearchParams(query)) };
}

/** Leaves out empty parameters. */
export function href(page: string, params: Params = {}): string {
  const query = Object.entries(params).flatMap(([key, value]) =>
    value ? [`${key}=${encodeURIComponent(value).replaceAll("%2F", "/").replaceAll("%3A", ":")}`] : [],
  );
  return `#/${page}${query.length > 0 ? "?" : ""}${query.join("&")}`;
}

/** What the user searches for. A pasted name often ends with a space. */
export const searchOf = (params: Params) => params.q?.trim() ?? "";

export function logHref(name: string, params: Params = {}): string {
  return href("log", { name, ...params });
}

/** With replace, the browser's history gets no new item. */
export function navigate(to: string, replace = false): void {
  if (replace) location.replace(to);
  else location.assign(to);
}
