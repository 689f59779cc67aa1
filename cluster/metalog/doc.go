// Package metalog keeps the metadata of a stateless node in its bucket, in place of a Raft log.
//
// The owner stores commands in records, one conditional create at a time. A command is committed
// when its record exists. The key of a record is the index of its first command, so the metadata
// at any index say which key comes next. Checkpoints take the place of Raft's snapshots.
//
// A new instance replays the records after the newest checkpoint, and creates a fence at the next
// key. Fences are never deleted. So the old owner's next key stays taken however long it is
// paused, and it commits nothing more.
//
// Other records are deleted behind the collection point. An instance that was paused while it
// started may therefore put its fence into a freed key. It notices that by the staleness check
// after its create, and begins again. The stray fence stays, so a reader makes the same check
// before it believes a fence.
//
// docs/internals/format.md specifies the objects, and docs/internals/model/metalog.pml models the protocol.
package metalog
