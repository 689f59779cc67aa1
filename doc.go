// Package wpd is the Go API of wpd, a write-ahead log service on object storage.
// Programs append entries to named logs and read them back in order. An append
// is acknowledged only when it is durable: in the bucket, or in journals if
// the log has [DurabilityJournal].
//
// Get a [Client] from [Dial], which connects to a service, or from package node,
// which runs one inside the program. Both clients behave the same. A Client
// opens a [Log], and a Log opens a [Writer] or a [Reader]:
//
//	log, err := client.CreateOrOpen(ctx, "orders", wpd.LogConfig{})
//	w, err := log.Writer(ctx)
//	lsn, err := w.Append(ctx, []byte("first"))   // durable on return
//	for entry, err := range log.Read(ctx, wpd.Earliest) { … }
//
// # Guarantees
//
// An acknowledged entry is durable, and keeps its log sequence number (LSN) through every crash and
// failover. An LSN is reused only if the log goes back to an earlier state, as after a recovery
// from a backup: see [Log.CheckOrigin].
//
// LSNs start at 1; 0 means none. Ranges are half-open, [from, to). A reader skips the LSNs of
// entries that [Compaction] has removed, of transactions' markers and aborted entries, and of the
// chunks of large values. A restored or mirrored log has no entry where its source had a marker, or
// a removed or aborted entry.
//
// The entries of one Writer appear in the order of its calls. A batch is stored whole
// or not at all. docs/use/guarantees.md has all promises and their exceptions.
//
// An append has one of three outcomes:
//
//   - Acknowledged: the error is nil.
//   - Unknown: the error matches [ErrUncertain]. The entry may be in the log, or
//     may appear later.
//   - Refused: any other error. The entry is not in the log and never will be.
//     The one exception is [ErrStored].
//
// A Writer resends unanswered batches unchanged, so nothing is stored twice. To
// keep that guarantee across a restart of the program, name the producer: see
// [ProducerID] and [Writer.Stored].
//
// # Concurrency
//
// Client, Log and Writer are safe for concurrent use. A Reader is not. A context
// bounds only the call that it is passed to.
//
// # Packages
//
// Most programs need only this package. These others are also for users:
//
//   - [github.com/wpd-io/wpd/node] embeds a node, and backs up and recovers a cluster.
//   - [github.com/wpd-io/wpd/blobstore] adapts a program's own bucket for a node.
//   - [github.com/wpd-io/wpd/wal/offline] reads and verifies a bucket or a backup without a node.
//   - [github.com/wpd-io/wpd/testcluster] runs a cluster in a test's process, and injects faults.
//   - [github.com/wpd-io/wpd/testcluster/bubble] runs such a test in fake time.
//   - [github.com/wpd-io/wpd/blobstore/blobtest] describes the faults of a bucket in such a test.
//
// Later releases stay compatible with all names of this package, and with those names of the others
// that the user docs show. Any other name of the module may change: see docs/reference/compatibility.md.
//
// The stored format is specified in docs/internals/format.md.
package wpd

//go:generate go run ./internal/dev/aliasdoc
