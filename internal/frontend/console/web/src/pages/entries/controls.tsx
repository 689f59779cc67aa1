import { useEffect, useState } from "preact/hooks";
import { Field } from "../../components/field";
import { Icon } from "../../components/icon";
import { withZone } from "../../lib/position";
import type { Params } from "../../lib/route";
import type { Selection } from "./load";
import type { Format } from "./preview";

const formats = { text: "Text", json: "JSON", hex: "Hex" };

export interface ViewProps {
  format: Format;
  onFormat: (format: string) => void;
  onLive: () => void;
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
  useEffect(() => setFrom(selection.from), [selection.from]);
  useEffect(() => setWhere(selection.where), [selection.where]);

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
      <button type="submit">Apply</button>
      <ViewButtons {...view} live={selection.live} />
    </form>
  );
}

export function ViewButtons({ format, live, onFormat, onLive }: ViewProps & { live: boolean }) {
  return (
    <>
      <div class="segments" role="group" aria-label="Format">
        {Object.entries(formats).map(([id, title]) => (
          <button key={id} type="button" aria-pressed={id === format} onClick={() => onFormat(id)}>
            {title}
          </button>
        ))}
      </div>
      <button type="button" aria-pressed={live} onClick={onLive}>
        <Icon name={live ? "pause" : "play"} />
        Live tail
      </button>
    </>
  );
}
