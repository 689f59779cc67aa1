// A writer encodes each entry when it gets it. That is the copy which lets the caller reuse its bytes, and it spares
// the garbage collector several objects for each entry that waits.
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { asBuffer } from "./arguments.js";
import { pieceBytes, sizeOf } from "./entries.js";
import { Entry, StreamBatch } from "./generated/wpd/log/v1/entry.js";

const entriesMax = 1000;

// The numbers of AppendStreamRequest.batch, StreamBatch.sequence and StreamBatch.entries.
const batchField = 2;
const sequenceField = 1;
const entriesField = 2;

/** Room for the two tags, the length and the sequence in front of the entries. It saves a copy of each batch. */
const headroom = new Uint8Array(17);

/** Takes the verdict of one append. */
export interface Append {
  /** The program waits for the verdict, or has got it. */
  readonly observed: boolean;
  resolve(lsn: bigint): void;
  reject(error: Error): void;
}

export interface Batch {
  appends: Append[];
  /** Of its entries, by sizeOf. */
  size: number;
  /** The headroom, and then a StreamBatch without a sequence. */
  encoded: Uint8Array;
}

/** Collects the entries of one batch after another. */
export class BatchBuilder {
  readonly #encoder = new BinaryWriter();
  #size = 0;
  appends: Append[] = [];

  fits(size: number): boolean {
    return this.appends.length === 0 || (this.appends.length < entriesMax && this.#size + size <= pieceBytes);
  }

  add(entry: Entry, size: number, append: Append): void {
    if (this.appends.length === 0) this.#encoder.raw(headroom);
    Entry.encode(entry, this.#encoder.tag(entriesField, WireType.LengthDelimited).fork()).join();
    this.appends.push(append);
    this.#size += size;
  }

  finish(): Batch {
    const batch = { appends: this.appends, size: this.#size, encoded: this.#encoder.finish() };
    this.appends = [];
    this.#size = 0;
    return batch;
  }
}

/** Returns one batch for each entry. */
export function split(batch: Batch): Batch[] {
  const builder = new BatchBuilder();
  return StreamBatch.decode(batch.encoded.subarray(headroom.length)).entries.map((entry, index) => {
    builder.add(entry, sizeOf(entry), batch.appends[index] as Append);
    return builder.finish();
  });
}

/** Returns the AppendStreamRequest with a batch. It overwrites the batch's earlier request, whose stream must have ended. */
export function encodeRequest({ encoded }: Batch, sequence: bigint): Buffer {
  const first = new BinaryWriter().tag(sequenceField, WireType.Varint).uint64(sequence).finish();
  const length = first.length + encoded.length - headroom.length;
  const head = new BinaryWriter().tag(batchField, WireType.LengthDelimited).uint32(length).raw(first).finish();
  const request = encoded.subarray(headroom.length - head.length);
  request.set(head);
  return asBuffer(request);
}
