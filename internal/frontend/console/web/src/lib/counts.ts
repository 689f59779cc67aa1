// Counts and lags are differences of LSNs or offsets. These texts say what else they include.

export const countHint = "Including transaction markers, aborted writes, and what an import has skipped";

export const lagHint = "Including transaction markers, aborted writes, and what cleaning has removed or an import has skipped";
