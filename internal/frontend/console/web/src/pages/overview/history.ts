import { getOverview, type Overview, type Point } from "../../api/cluster";

const spanSeconds = 3600;
const againSeconds = 60; // a node that was late adds to the last points

/** Returns a function that loads the overview with the last hour. After its first call, only the newest points travel. */
export function overviewLoader(): (signal: AbortSignal) => Promise<Overview> {
  let history: Point[] = [];
  return async (signal) => {
    const from = Math.max((history.at(-1)?.time ?? 0) - againSeconds, 0);
    const overview = await getOverview(signal, from);
    const [first, last] = [overview.history[0], overview.history.at(-1)];
    if (first && last) {
      history = [...history.filter(({ time }) => time < first.time && time > last.time - spanSeconds), ...overview.history];
    }
    return { ...overview, history };
  };
}
