import { abortable, ignore, onAbort } from "./abort.js";
import { type CallOptions, checkOptions } from "./arguments.js";

/**
 * Iterates over the items of pages. An async generator would do, but is slow for small items, and its `return` waits
 * for a pending `next`, which for an idle follower never ends.
 */
export abstract class PageIterator<Item> implements AsyncIterableIterator<Item, undefined> {
  readonly #signal: AbortSignal | undefined;
  readonly #controller = new AbortController();
  #pages: AsyncGenerator<Item[], void> | undefined;
  #page: Item[] = [];
  #index = 0;
  /** The program has taken nothing of the page, which may be empty. */
  #untouched = false;
  #fetching: Promise<void> | undefined;
  /** What has ended the read, until a call has thrown it. */
  #failure: { error: unknown } | undefined;
  #withdraw = ignore;
  #closed = false;

  /** @internal */
  constructor(signal: AbortSignal | undefined) {
    this.#signal = signal;
  }

  /**
   * @internal Yields pages, and is asked for the next one only when all items were taken.
   * The page with which the position becomes known must be empty.
   */
  protected abstract fetchPages(signal: AbortSignal): AsyncGenerator<Item[], void>;

  /** @internal Is called just before the program gets an item. */
  protected abstract onItem(item: Item, lastOfPage: boolean): void;

  /** @internal Whether the position is known. */
  protected abstract get placed(): boolean;

  /** @internal Reports whether another call may go on after an error. fetchPages is then called again. */
  protected goesOnAfter?(error: unknown): boolean;

  /** Waits until the position is known. A read from the tail then gets all that any client appends afterwards. */
  async ready(options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    await abortable(this.place(), options.signal);
    this.#throwFailure();
  }

  /** @internal Is like ready, but leaves a failure to the next call. */
  protected async place(): Promise<void> {
    while (!this.#closed && !this.placed) {
      this.#fetching ??= this.#fetch();
      await this.#fetching;
    }
  }

  /** The signal ends only this wait. The read goes on, and a later call gets the item. */
  async next(options?: CallOptions): Promise<IteratorResult<Item, undefined>> {
    if (options !== undefined) checkOptions(options);
    while (this.#index >= this.#page.length || this.#signal?.aborted) {
      if (!(await this.#advance(options?.signal))) return { done: true, value: undefined };
    }
    const value = this.#page[this.#index++] as Item;
    this.#untouched = false;
    this.onItem(value, this.#index === this.#page.length);
    return { done: false, value };
  }

  /** @internal Is like next, but returns all that is left of a page, and does not call onItem. It returns undefined at the end. */
  protected async takeItems(signal: AbortSignal | undefined): Promise<Item[] | undefined> {
    while ((!this.#untouched && this.#index >= this.#page.length) || this.#signal?.aborted) {
      if (!(await this.#advance(signal))) return undefined;
    }
    const items = this.#page.slice(this.#index);
    this.#index = this.#page.length;
    this.#untouched = false;
    return items;
  }

  /** Waits for a fetch, or throws the error of the last one. It returns false at the end. */
  async #advance(signal: AbortSignal | undefined): Promise<boolean> {
    if (!this.#closed && this.#signal?.aborted) {
      await this.close();
      throw this.#signal.reason;
    }
    this.#throwFailure();
    if (this.#closed) return false;
    this.#fetching ??= this.#fetch();
    await abortable(this.#fetching, signal);
    return true;
  }

  async return(): Promise<IteratorReturnResult<undefined>> {
    await this.close();
    return { done: true, value: undefined };
  }

  /** Ends the read, also while a loop waits for it. Leaving a `for await` loop does the same. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#page = [];
    this.#untouched = false;
    this.#withdraw();
    this.#controller.abort();
    await this.#pages?.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #throwFailure(): void {
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure) throw failure.error;
  }

  async #fetch(): Promise<void> {
    if (!this.#pages) {
      this.#withdraw = onAbort(this.#signal, (reason) => this.#controller.abort(reason));
      this.#pages = this.fetchPages(this.#controller.signal);
    }
    try {
      const result = await this.#pages.next();
      if (this.#closed) return;
      this.#page = result.value ?? [];
      this.#index = 0;
      this.#untouched = true;
      if (result.done) await this.close();
    } catch (error) {
      if (this.#closed) return; // close has caused it
      this.#failure = { error };
      if (this.goesOnAfter?.(error)) {
        this.#withdraw();
        this.#pages = undefined;
      } else {
        await this.close();
      }
    } finally {
      this.#fetching = undefined;
    }
  }
}
