import { useEffect, useState } from "preact/hooks";
import { href, navigate, type Params } from "../lib/route";
import { Field } from "./field";

/** Puts the text into the URL's parameter q once the user pauses, and goes to the first page. */
export function Search({ label, route, params }: { label: string; route: string; params: Params }) {
  const { q = "" } = params;
  const [draft, setDraft] = useState<string>();
  const to = href(route, { ...params, q: draft, page: "", groups: "", transactions: "" });
  useEffect(() => {
    if (draft === undefined) return;
    if (draft === q) {
      setDraft(undefined);
      return;
    }
    const timer = setTimeout(() => navigate(to, true), 150);
    return () => clearTimeout(timer);
  }, [draft, q, to]);
  return <Field label={label} type="search" placeholder="Part of a name" value={draft ?? q} onInput={setDraft} />;
}
