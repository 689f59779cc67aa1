import { expect, test } from "vitest";
import { ApiError, isUncertain } from "./errors";

test.each([
  [0, undefined, true],
  [502, undefined, true],
  [500, "ERROR_REASON_UNSPECIFIED", true],
  [503, "ERROR_REASON_UNCERTAIN", true],
  [503, "ERROR_REASON_UNAVAILABLE", false],
  [403, undefined, false],
  [400, "ERROR_REASON_LIMIT", false],
])("status %d with reason %s leaves the outcome unknown: %s", (status, reason, uncertain) => {
  expect(isUncertain(new ApiError(status, { reason }))).toBe(uncertain);
});

test.each(["config version", "config version of log 15"])("a stale %s says what to do", (what) => {
  expect(new ApiError(409, { reason: "ERROR_REASON_STALE", what }).message).toContain("open it again");
});
