// A gRPC server on the loopback whose handlers a test supplies, for the ends of calls that real nodes rarely produce.
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { CursorServiceDefinition } from "../src/generated/wpd/log/v1/cursor.js";
import { EntryServiceDefinition } from "../src/generated/wpd/log/v1/entry.js";
import { Error as Details } from "../src/generated/wpd/log/v1/error.js";
import { FenceServiceDefinition } from "../src/generated/wpd/log/v1/fence.js";
import { FilterServiceDefinition } from "../src/generated/wpd/log/v1/filter.js";
import { type DeepPartial, LogServiceDefinition, type MessageFns } from "../src/generated/wpd/log/v1/log.js";
import { PrefixServiceDefinition } from "../src/generated/wpd/log/v1/prefix.js";
import { SubscriptionServiceDefinition } from "../src/generated/wpd/log/v1/subscription.js";
import { TransactionServiceDefinition } from "../src/generated/wpd/log/v1/transaction.js";
import { TransferServiceDefinition } from "../src/generated/wpd/log/v1/transfer.js";
import { connect, type ConnectOptions } from "../src/index.js";

interface Definition {
  name: string;
  requestType: MessageFns<unknown>;
  responseType: MessageFns<unknown>;
  requestStream: boolean;
  responseStream: boolean;
}

const services = [
  CursorServiceDefinition,
  EntryServiceDefinition,
  FenceServiceDefinition,
  FilterServiceDefinition,
  LogServiceDefinition,
  PrefixServiceDefinition,
  SubscriptionServiceDefinition,
  TransactionServiceDefinition,
  TransferServiceDefinition,
];

/** Converts a generated definition to the form that grpc-js takes. Messages may lack fields. */
function grpcDefinition({ fullName, methods }: { fullName: string; methods: object }): grpc.ServiceDefinition {
  const serializer = (type: MessageFns<unknown>) => (message: object) => Buffer.from(type.encode(type.create(message)).finish());
  const converted = Object.entries(methods as Record<string, Definition>).map(([key, method]) => {
    const definition = {
      path: `/${fullName}/${method.name}`,
      requestStream: method.requestStream,
      responseStream: method.responseStream,
      requestSerialize: serializer(method.requestType),
      responseSerialize: serializer(method.responseType),
      requestDeserialize: (bytes: Buffer) => method.requestType.decode(bytes),
      responseDeserialize: (bytes: Buffer) => method.responseType.decode(bytes),
    };
    return [key, definition] as const;
  });
  return Object.fromEntries(converted);
}

/** Returns a node's error. */
export function nodeError(code: grpc.status, fields: DeepPartial<Details>): Partial<grpc.StatusObject> {
  const metadata = new grpc.Metadata();
  metadata.set("wpd-error-bin", Buffer.from(Details.encode(Details.create({ message: "as the test says", ...fields })).finish()));
  return { code, metadata };
}

/** Returns a unary handler that always gives the same response. */
export function always(response: object): grpc.handleUnaryCall<unknown, unknown> {
  return (_, done) => done(null, response);
}

/** Starts a node with the log "orders". It ends with the test. */
export async function listen(t: TestContext, handlers: grpc.UntypedServiceImplementation, address = "127.0.0.1:0") {
  const server = new grpc.Server();
  const defaults = { hello: always({}), getLog: always({ log: { name: "orders", id: 7n } }) };
  for (const service of services) server.addService(grpcDefinition(service), { ...defaults, ...handlers });
  const port = await promisify(server.bindAsync.bind(server))(address, grpc.ServerCredentials.createInsecure());
  t.after(() => server.forceShutdown());
  return { server, port };
}

/** Starts a node, and connects to it. The client ends with the test. */
export async function startFake(t: TestContext, handlers: grpc.UntypedServiceImplementation, options?: ConnectOptions) {
  const { port } = await listen(t, handlers);
  const address = `127.0.0.1:${port}`;
  const client = await connect(address, options);
  t.after(() => client.close({ signal: AbortSignal.abort() }));
  return { address, client, log: await client.openLog("orders") };
}
