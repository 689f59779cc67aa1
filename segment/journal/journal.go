// Package journal keeps a chain's records on the disks of several nodes until their
// fragments are in the bucket. It does not know what the records mean. Package bucketjournal
// has members that are buckets in place of disks.
//
//   - A [Store] holds one node's journals, one file for each chain.
//   - A [Member] is a store, on this node or on another.
//   - A [Sender] replicates a writer's records to the members and reports which are committed.
//   - [Recover] fences the members and returns every record that may have been committed.
//
// A record is committed when a majority of the members have synced it, and all earlier
// records that are not uploaded. Recover needs intact answers from enough members to meet
// every majority. A member that is silent, or whose journal is missing or damaged, never counts.
//
// docs/internals/model/journal.pml checks the protocol, and docs/internals/format.md describes the file.
package journal

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
)

var (
	// ErrFenced means that the journal takes no more records, because its chain is being sealed or is sealed.
	ErrFenced = errors.New("the journal is fenced")
	// ErrDamaged means that the journal takes no more records, because its file is missing or
	// corrupt, or a write to it failed.
	ErrDamaged = errors.New("the journal is damaged")
	// ErrFull means that the journal has no room until more of it is uploaded. A full disk is
	// another error: no upload may come, so the writer must not wait for one.
	ErrFull = errors.New("the journal is full")
	// ErrFailing means that the member stores no records at present. It may do so again later.
	ErrFailing = errors.New("it takes no records")
	// ErrClosed means that the store was closed.
	ErrClosed = errors.New("the journals are closed")
)

// Record is one change to a fragment. Its content has two parts, so that a caller can put a
// few bytes before a batch without copying the batch.
type Record struct {
	Seq        uint64 // 1, 2, 3 … within the chain
	Fragment   uint64 // never lower than that of the record before
	Head, Body []byte
}

// Batch is what a member takes in one step.
type Batch struct {
	Uploaded uint64   // the fragments up to this one are in the bucket
	First    uint64   // the records before this one belong to those fragments
	Records  []Record // consecutive; may be empty
}

// Source is the writer, as one member sees it. Ack may be called while Next waits.
type Source interface {
	// Ack reports that the member has synced all records up to seq that are not uploaded.
	// The member calls it once before the first Next, to say where to continue.
	Ack(seq uint64) error
	// Next waits for more. The batch is valid until the next call, and must not be modified.
	Next(ctx context.Context) (Batch, error)
}

// Member is one of the nodes or buckets that keep a chain's journal.
type Member interface {
	// Replicate opens the chain's journal and stores what src supplies, until ctx ends or
	// something fails. It always returns an error. ErrFenced and ErrDamaged are final.
	Replicate(ctx context.Context, epoch fragment.Epoch, src Source) error
	// Fence makes the member refuse further records, durably, and returns what it holds.
	// An error says nothing about the journal.
	Fence(ctx context.Context, epoch fragment.Epoch, progress Progress) (Held, error)
}

// Held is the content of a journal.
type Held struct {
	// Intact means that the journal is fenced, and that Records has every record that the
	// member acknowledged and that is not uploaded. Otherwise Records has only the first of them.
	Intact bool
	Damage string // why it is not intact

	Uploaded uint64   // the fragments up to this one were in the bucket
	Last     uint64   // the last record, uploaded or not; 0: there was none
	Records  []Record // consecutive, from the first record after fragment Uploaded up to Last

	later []Record // see WithLater
}

// Quorum is how many of n members must hold a record to commit it.
func Quorum(n int) int { return n/2 + 1 }

// FenceQuorum is how many of n members must be fenced, and intact, to meet every Quorum.
func FenceQuorum(n int) int { return max(1, n-Quorum(n)+1) }
