import { expect, test } from "vitest";
import { sentence } from "./sentence";

test.each([
  [
    'unavailable: ask the leader: rpc error: code = Unavailable desc = connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:7070: connect: connection refused"',
    "Ask the leader: nothing listens at 127.0.0.1:7070.",
  ],
  [
    "Node n2 has a journal member that takes no records: n3: rpc error: code = Unavailable desc = error reading from server: EOF.",
    "Node n2 has a journal member that takes no records: n3: the connection broke.",
  ],
  ["rpc error: code = DeadlineExceeded desc = context deadline exceeded", "No answer came in time."],
  ["rpc error: code = ResourceExhausted desc = too many calls", "Too many calls."],
  ["n1 is draining", "n1 is draining."],
  ["The node does not answer.", "The node does not answer."],
])("%s", (text, want) => {
  expect(sentence(text)).toBe(want);
});
