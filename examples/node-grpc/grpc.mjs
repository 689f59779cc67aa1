// Appends to a log, follows it at a cursor, and commits, with nothing but the .proto files.
//
//   npm install @grpc/grpc-js @grpc/proto-loader
//   WPD_ADDR=127.0.0.1:7070 node grpc.mjs
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import grpc from '@grpc/grpc-js';
import loader from '@grpc/proto-loader';

const protos = process.env.PROTO_DIR ?? fileURLToPath(new URL('../../rpc/proto', import.meta.url));
const definition = loader.loadSync(['wpd/log/v1/entry.proto', 'wpd/log/v1/cursor.proto'],
  { includeDirs: [protos], longs: String, enums: String, defaults: true });
const v1 = grpc.loadPackageDefinition(definition).wpd.log.v1;
const [logs, entries, cursors] = [v1.LogService, v1.EntryService, v1.CursorService].map(
  (Service) => new Service(process.env.WPD_ADDR ?? '127.0.0.1:7070', grpc.credentials.createInsecure()));
const call = (client, method, request) => promisify(client[method]).call(client, request);

const log = 'grpc-greetings';
await call(logs, 'CreateLog', { name: log }).catch((err) => {
  if (err.code !== grpc.status.ALREADY_EXISTS) throw err;
});

// This is all that an append needs.
await call(entries, 'AppendEntries', { log, entries: [{ data: Buffer.from('hello') }] });

// With a producer and a sequence, a request that is sent twice is stored once.
const { log: { id } } = await call(logs, 'GetLog', { name: log, idOnly: true });
const { producerId, epoch, generation, lastSequence } = await call(logs, 'OpenProducer', { logId: id, name: 'greeter' });
const request = {
  log,
  entries: [{ data: Buffer.from('world'), headers: [{ key: 'lang', value: Buffer.from('en') }] }],
  producer: { producerId, epoch, generation, sequence: String(BigInt(lastSequence) + 1n) },
};
await call(entries, 'AppendEntries', request);
const { toLsn } = await call(entries, 'AppendEntries', request);

// Each run prints only what the last one has not. Without toLsn, it would follow for ever.
const { cursor } = await call(cursors, 'OpenCursor', { log, name: 'printer', start: { from: 'READ_FROM_EARLIEST' } });
for await (const response of entries.ReadEntries({ log, from: 'READ_FROM_LSN', value: cursor.nextLsn, follow: true, toLsn })) {
  for (const entry of response.entries) console.log(entry.lsn, entry.data.toString());
  await call(cursors, 'CommitCursor', { log, name: cursor.name, epoch: cursor.epoch, nextLsn: response.nextLsn });
}
