import { count, plural } from "../lib/format";
import { href, navigate, type Params } from "../lib/route";
import { PageButton } from "./page-button";

export const pageSize = 50;

/** The index of the first row of the page that the URL names. */
export function offsetOf(params: Params, param = "page"): number {
  return /^[1-9]\d{0,5}$/.test(params[param] ?? "") ? (Number(params[param]) - 1) * pageSize : 0;
}

interface Props {
  route: string;
  params: Params;
  /** The parameter that has the page, for a second list on one route. */
  param?: string;
  /** What the rows are, in the singular. */
  noun: string;
  shown: number;
  total: number;
}

export function Pager({ route, params, param = "page", noun, shown, total }: Props) {
  const offset = offsetOf(params, param);
  const page = offset / pageSize + 1;
  const turnTo = (n: number) => navigate(href(route, { ...params, [param]: n > 1 ? String(n) : "" }));
  if (total === 0) return null;
  return (
    <div class="pager">
      <span class="muted" aria-live="polite">
        {total > pageSize && shown > 0 && `${count(offset + 1)} to ${count(offset + shown)} of `}
        {plural(total, noun)}
      </span>
      <nav class="actions" aria-label={param === "page" ? "Pages" : `Pages of ${param}`}>
        <PageButton
          label="Previous"
          disabled={page === 1}
          onClick={() => turnTo(Math.min(page - 1, Math.ceil(total / pageSize)))}
        />
        <PageButton label="Next" disabled={offset + pageSize >= total} onClick={() => turnTo(page + 1)} />
      </nav>
    </div>
  );
}
