import { randomUUID } from "node:crypto";
import { type CallOptions, checkFields, checkList, checkOptions, checkString, checkUint64, wrongType } from "./arguments.js";
import { repeat } from "./attempts.js";
import { type AppendResult, encodeEntries, type NewEntry, pieceBytes, type Position, sizeOf, toOwnPosition, totalSize } from "./entries.js";
import type * as wire from "./generated/wpd/log/v1/transaction.js";
import { Log } from "./log.js";
import type { Nodes } from "./nodes.js";
import { required, transactionService } from "./rpc.js";

/** The entries of an atomic append for one log. */
export interface AtomicPart {
  log: Log;
  entries: readonly NewEntry[];
  /** Refuses the whole append unless this log's tail is here. Unlike appendIf, it does not check a position's incarnation. */
  expectedTail?: bigint | Position | undefined;
}

export interface AtomicOptions extends CallOptions {
  /** A repeat with the same id and sequence, also by another process, gets the first result. It needs the permission transaction. */
  id?: string | undefined;
  /** Lets one id serve many appends. It must rise from each to the next. */
  sequence?: bigint | undefined;
}

const partsMax = 256;
const entriesMax = 100_000;
const bytesMax = 10 << 20;

export async function appendAtomic(nodes: Nodes, parts: readonly AtomicPart[], options: AtomicOptions): Promise<AppendResult[]> {
  checkOptions(options, "id", "sequence");
  const given = givenId(options);
  checkList("parts", parts, partsMax);
  const messages = Array.from(parts, encodePart);
  const size = totalSize(messages.flatMap((part) => part.entries));
  if (size > bytesMax) throw new RangeError(`an atomic append may have ${bytesMax} bytes, but has ${size}`);

  const { id, sequence } = given ?? nodes.idleAtomicIds.pop() ?? { id: `wpd-atomic-${randomUUID()}`, sequence: 1n };
  const request = { id, sequence, parts: messages };
  const after = nodes.tailStarts.of(...parts.map(({ log }) => log.name));
  const policy = { what: "append atomically", signal: options.signal, after, conclusive: ["TAIL"] };
  try {
    const { appended } = await repeat(nodes, policy, (node, attempts) => node.upload(transactionService.appendAtomicStream, piecesOf(request), attempts));
    return required(appended, "the LSNs").parts.map(({ fromLsn, toLsn }) => ({ fromLsn, toLsn }));
  } finally {
    // A late copy of this request does no harm: the cluster refuses a sequence below one that it has committed.
    if (!given) nodes.idleAtomicIds.push({ id, sequence: sequence + 1n });
  }
}

function givenId({ id, sequence }: AtomicOptions) {
  if (id === undefined && sequence === undefined) return undefined;
  if (id === "") throw new RangeError("id must not be empty");
  return { id: checkString("id", id), sequence: checkUint64("sequence", sequence ?? 0n, 0n) };
}

function encodePart(part: AtomicPart): wire.AtomicPart {
  checkFields("a part", part, ["log", "entries", "expectedTail"]);
  const { log, entries, expectedTail } = part;
  if (!(log instanceof Log)) throw wrongType("a part's log", "a Log from openLog or createLog", log);
  const ifTail = expectedTail === undefined ? 0n : toOwnPosition("expectedTail", expectedTail, log).nextLsn;
  return { log: "", logId: log.id, entries: encodeEntries(entries, entriesMax), ifTail, generation: 0n };
}

function* piecesOf(request: wire.AppendAtomicRequest): Generator<wire.DeepPartial<wire.AppendAtomicStreamRequest>, void> {
  const all = request.parts.flatMap((part) => part.entries);
  const items = all.reduce((sum, entry) => sum + 1 + entry.headers.length, 0);
  const parts = request.parts.map((part) => ({ ...part, entries: [] }));
  yield { head: { request: { ...request, parts }, items, contentBytes: totalSize(all, 0) } };

  for (const [part, { entries }] of request.parts.entries()) {
    let piece: typeof entries = [];
    let size = 0;
    for (const entry of entries) {
      piece.push({ ...entry, data: entry.data.subarray(0, pieceBytes) });
      size += sizeOf(entry);
      if (size < pieceBytes) continue;
      yield { part, entries: piece };
      piece = [];
      size = 0;
      for (let from = pieceBytes; from < entry.data.length; from += pieceBytes) {
        yield { part, moreData: entry.data.subarray(from, from + pieceBytes) };
      }
    }
    if (piece.length > 0) yield { part, entries: piece };
  }
}
