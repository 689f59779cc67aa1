import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { timestamp } from "../lib/format";
import { Card } from "./layout";

interface Timed {
  /** Unix seconds. */
  time: number;
}

export interface ChartSpec<Point> {
  title: string;
  series: Record<string, (point: Point) => number | null>;
  format: (value: number) => string;
  /** Ticks are at powers of two. */
  binary?: boolean;
  /** Ticks are at whole numbers. */
  whole?: boolean;
  /** Points that are further apart are not joined. */
  gapSeconds?: number;
}

const gapSeconds = 10;
const windowSecondsMin = 60;
const clock = (seconds: number) => timestamp(seconds * 1e6).slice(11, 19);

/** A null breaks the line where no node was running. */
function columns<Point extends Timed>(spec: ChartSpec<Point>, history: Point[]): uPlot.AlignedData {
  const rows = history.flatMap((point, i) => {
    const afterGap = point.time - (history[i - 1] ?? point).time > (spec.gapSeconds ?? gapSeconds);
    return [...(afterGap ? [{ time: point.time - 1, point: undefined }] : []), { time: point.time, point }];
  });
  return [
    rows.map((row) => row.time),
    ...Object.values(spec.series).map((value) => rows.map((row) => (row.point ? value(row.point) : null))),
  ];
}

function timeRange(times: ArrayLike<number>): uPlot.Range.MinMax {
  const last = times[times.length - 1] ?? Date.now() / 1000;
  return [Math.min(times[0] ?? last, last - windowSecondsMin), last];
}

/** A value between two gaps makes no line, so it is drawn as a dot. */
function isolated(plot: uPlot, series: number): number[] {
  const values = Array.from(plot.data[series] ?? []);
  const has = (i: number) => typeof values[i] === "number";
  return [...values.keys()].filter((i) => has(i) && !has(i - 1) && !has(i + 1));
}

function options<Point>(spec: ChartSpec<Point>, box: HTMLElement, onHover: (time?: number) => void): uPlot.Options {
  // uPlot calls these for each drawing, so they follow the theme.
  const color =
    (name: string, alpha = "") =>
    () =>
      getComputedStyle(box).getPropertyValue(name) + alpha;
  const axis = { stroke: color("--muted"), font: `11px ${getComputedStyle(box).fontFamily}`, ticks: { show: false } };
  return {
    width: box.clientWidth,
    height: box.clientHeight,
    padding: [8, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, points: { show: false } },
    scales: {
      x: { time: false, range: ({ data }) => timeRange(data[0]) },
      y: { range: (_, __, max) => [0, max > 0 ? max * 1.15 : 1] },
    },
    axes: [
      {
        ...axis,
        size: 26,
        space: 90,
        grid: { show: false },
        incrs: [10, 15, 30, 60, 120, 300, 600, 900, 1800],
        values: (_, ticks) => ticks.map(clock),
      },
      {
        ...axis,
        size: 72,
        grid: { stroke: color("--line"), width: 1 },
        ...(spec.whole && { incrs: Array.from({ length: 16 }, (_, i) => [1, 2, 5].map((n) => n * 10 ** i)).flat() }),
        ...(spec.binary && { incrs: Array.from({ length: 44 }, (_, i) => 2 ** i) }),
        values: (_, ticks) => ticks.map(spec.format),
      },
    ],
    series: [
      {},
      ...Object.keys(spec.series).map((_, i) => ({
        stroke: color(`--series-${i + 1}`),
        fill: i === 0 ? color("--series-1", "1f") : undefined,
        width: 1.75,
        points: { show: false, filter: isolated, size: 5, fill: color(`--series-${i + 1}`) },
      })),
    ],
    hooks: { setCursor: [(plot) => onHover(plot.data[0][plot.cursor.idx ?? -1])] },
  };
}

/** The legend has the latest values, or those under the pointer. */
export function Chart<Point extends Timed>({ spec, history, note }: { spec: ChartSpec<Point>; history: Point[]; note?: string }) {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const [hovered, setHovered] = useState<number>();

  useLayoutEffect(() => {
    const element = box.current;
    if (!element) return;
    const chart = (plot.current = new uPlot(options(spec, element, setHovered), columns(spec, []), element));
    const resizes = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: element.clientHeight }));
    const redraw = () => chart.redraw();
    resizes.observe(element);
    addEventListener("themechange", redraw);
    return () => {
      resizes.disconnect();
      removeEventListener("themechange", redraw);
      chart.destroy();
    };
  }, [spec]);
  useEffect(() => plot.current?.setData(columns(spec, history)), [spec, history]);

  const pointed = history.find((point) => point.time === hovered);
  const point = pointed ?? history.at(-1);
  const legend = (
    <div class="legend">
      {(pointed ?? note) && <span class="muted">{pointed ? clock(pointed.time) : note}</span>}
      {Object.entries(spec.series).map(([name, get], i) => {
        const value = point ? get(point) : null;
        return (
          <span key={name} class={`dot series-${i + 1}`}>
            <span class="muted">{name}</span> <strong>{value === null ? "–" : spec.format(value)}</strong>
          </span>
        );
      })}
    </div>
  );
  return (
    <Card title={spec.title} actions={legend}>
      <div ref={box} class="chart" role="img" aria-label={`${spec.title} in the last hour`} />
    </Card>
  );
}
