// Package producers holds the producer table of one log. For each producer, the
// table knows its epoch, its last sequence number and its latest batches. With
// these it tells a new batch from a retry, and refuses gaps and fenced producers.
//
// The table does no I/O and takes no locks. Package wal guards it with the log's
// mutex, and makes each change durable before it answers a client.
package producers
