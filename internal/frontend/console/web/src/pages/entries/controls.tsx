import { useLayoutEffect, useState } from "preact/hooks";
import { Field } from "../../components/field";
import { Icon } from "../../components/icon";
import { Badge } from "../../components/layout";
import { withZone } from "../../lib/position";
import type { Params } from "../../lib/route";
import type { Selection } from "./load";
import type { Format } from "./preview";

const formats = { text: "Text", json: "JSON", hex: "Hex" };

export interface ViewProps {
  format: Format;
  onFormat: (format: string) => void;
  /** Starts or stops the live tail, with the filters that are typed. */
  onLive: (filters: Params) => void;
}

interface Props extends ViewProps {
  selection: Selection;
  /** Shows the entries at a position. Without one, it shows the end of the log. */
  go: (position: Params) => void;
}

/** What was typed as From, as the URL holds it. */
export const startOf = (from: string) => (/^(end|tail|latest)$/.test(from.trim()) ? "" : withZone(from.trim()));

export function Controls({ selection, go, ...view }: Props) {
  const [from, setFrom] = useState(selection.from);
  const [where, setWhere] = useState(selection.where);
  useLayoutEffect(() => setFrom(selection.from), [selection.from, selection.live]);
  useLayoutEffect(() => setWhere(selection.where), [selection.where]);

  function onSubmit(event: Event) {
    event.preventDefault();
    const start = startOf(from);
    go({ from: start, where: where.trim(), live: selection.live && !start ? "1" : "" });
  }
  return (
    <form class="toolbar entry-controls" aria-label="Select entries" onSubmit={onSubmit}>
      <Field label="From" value={from} onInput={setFrom} placeholder="LSN, time or -5m" />
      <Field
        label="Filter"
        value={where}
        onInput={setWhere}
        placeholder={'A word, or json.status >= 500 && headers["region"] == "eu"'}
      />
      <Apply pending={where.trim() !== selection.where || startOf(from) !== startOf(selection.from)} />
      <ViewButtons {...view} live={selection.live} filters={{ where: where.trim() }} />
    </form>
  );
}

/** While pending, the rows do not follow what is typed. */
export function Apply({ pending }: { pending: boolean }) {
  return (
    <>
      <button type="submit" class={pending ? "primary" : undefined}>
        Apply
      </button>
      {pending && <Badge tone="warn">not applied</Badge>}
    </>
  );
}

export function ViewButtons({ format, live, filters, onFormat, onLive }: ViewProps & { live: boolean; filters: Params }) {
  return (
    <>
      <div class="segments" role="group" aria-label="Format">
        {Object.entries(formats).map(([id, title]) => (
          <button key={id} type="button" aria-pressed={id === format} onClick={() => onFormat(id)}>
            {title}
          </button>
        ))}
      </div>
      <button type="button" aria-pressed={live} onClick={() => onLive(filters)}>
        <Icon name={live ? "pause" : "play"} />
        Live tail
      </button>
    </>
  );
}
