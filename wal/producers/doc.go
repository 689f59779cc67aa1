// Package producers holds what a log's writer knows of the log's producers, so that it can tell a new batch from a retry.
//
// For each of wpd's own producers, a [Table] knows its epoch, its last sequence number and its latest batches. With these
// it recognizes retries, and refuses gaps and fenced producers. A [ProtocolState] is the like for HTTP streams,
// idempotent Kafka producers and transactions.
//
// Neither does I/O or takes locks. Package wal guards them with the log's mutex, and makes each change durable before it
// answers a client.
package producers
