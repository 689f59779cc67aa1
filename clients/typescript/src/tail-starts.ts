/**
 * A client's reads from the tail that do not know their start yet. An append to one of their logs waits for them.
 * Otherwise it could overtake a read that was called before it, and that read would miss it.
 */
export class TailStarts {
  readonly #pending = new Map<Promise<void>, (log: string) => boolean>();

  /** `reads` tests a log's name. `known` must resolve also if the read fails or ends. */
  add(reads: (log: string) => boolean, known: Promise<void>): void {
    this.#pending.set(known, reads);
    void known.then(() => this.#pending.delete(known));
  }

  /** Returns what an append to these logs must wait for, if anything. */
  of(...logs: string[]): Promise<unknown> | undefined {
    const starts = [...this.#pending].filter(([, reads]) => logs.some(reads));
    return starts.length > 0 ? Promise.all(starts.map(([known]) => known)) : undefined;
  }

  /** Returns a function that sends a log's requests in order, each after the starts that were pending at its call. */
  before(log: string, send: (request: Buffer) => void): (request: Buffer) => void {
    let last: Promise<void> | undefined;
    return (request) => {
      const starts = this.of(log);
      if (!starts && !last) {
        send(request);
        return;
      }
      const turn: Promise<void> = Promise.all([last, starts]).then(() => {
        if (last === turn) last = undefined;
        send(request);
      });
      last = turn;
    };
  }
}
