// The gRPC methods that the library calls.
import { asBuffer } from "./arguments.js";
import { WpdError } from "./errors.js";
import { CursorServiceDefinition } from "./generated/wpd/log/v1/cursor.js";
import { EntryServiceDefinition } from "./generated/wpd/log/v1/entry.js";
import { FenceServiceDefinition } from "./generated/wpd/log/v1/fence.js";
import { FilterServiceDefinition } from "./generated/wpd/log/v1/filter.js";
import { ForkServiceDefinition } from "./generated/wpd/log/v1/fork.js";
import { type DeepPartial, LogServiceDefinition, type MessageFns } from "./generated/wpd/log/v1/log.js";
import { PrefixServiceDefinition } from "./generated/wpd/log/v1/prefix.js";
import { RetentionServiceDefinition } from "./generated/wpd/log/v1/retention.js";
import { SubscriptionServiceDefinition } from "./generated/wpd/log/v1/subscription.js";
import { TransactionServiceDefinition } from "./generated/wpd/log/v1/transaction.js";
import { TransferServiceDefinition } from "./generated/wpd/log/v1/transfer.js";

/** Some fields of a request. The method alone decides its type. */
export type Fields<Request> = NoInfer<DeepPartial<Request>>;

export interface Method<Request, Response> {
  path: string;
  encode: (fields: DeepPartial<Request>) => Buffer;
  decode: (bytes: Buffer) => Response;
}

type Definition<Request, Response> = { name: string; requestType: MessageFns<Request>; responseType: MessageFns<Response> };

type Methods<Definitions> = {
  [Name in keyof Definitions]: Definitions[Name] extends Definition<infer Request, infer Response> ? Method<Request, Response> : never;
};

function methodsOf<Definitions extends object>(service: { fullName: string; methods: Definitions }): Methods<Definitions> {
  const methods: Record<string, Method<unknown, unknown>> = {};
  for (const [key, definition] of Object.entries(service.methods)) {
    const { name, requestType, responseType } = definition as Definition<unknown, unknown>;
    methods[key] = {
      path: `/${service.fullName}/${name}`,
      encode: (fields) => asBuffer(requestType.encode(requestType.create(fields)).finish()),
      decode: (bytes) => responseType.decode(bytes),
    };
  }
  return methods as Methods<Definitions>;
}

export const cursorService = methodsOf(CursorServiceDefinition);
export const entryService = methodsOf(EntryServiceDefinition);
export const fenceService = methodsOf(FenceServiceDefinition);
export const filterService = methodsOf(FilterServiceDefinition);
export const forkService = methodsOf(ForkServiceDefinition);
export const logService = methodsOf(LogServiceDefinition);
export const prefixService = methodsOf(PrefixServiceDefinition);
export const retentionService = methodsOf(RetentionServiceDefinition);
export const subscriptionService = methodsOf(SubscriptionServiceDefinition);
export const transactionService = methodsOf(TransactionServiceDefinition);
export const transferService = methodsOf(TransferServiceDefinition);

/** Returns a field that a node always sets. */
export function required<T>(value: T | undefined, name: string): T {
  if (value === undefined) throw new WpdError(`the node's answer lacks ${name}`);
  return value;
}

/** Yields the items of a listing. `list` returns the page after a name, which is empty at the end. */
export async function* byName<Item extends { name: string }>(list: (after: string) => Promise<Item[]>): AsyncGenerator<Item, void> {
  for (let page = await list(""); page.length > 0; page = await list((page.at(-1) as Item).name)) yield* page;
}
