package api

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// Level says how fresh an answer must be. The zero Level accepts what the node already knows, which may lag.
type Level struct {
	AtLeast      fragment.LSN  // wait until the durable tail is past this LSN (read your writes); 0: no
	Linearizable bool          // everything acknowledged before the call is seen
	MaxLag       time.Duration // *LagError if the answer may be older; 0: no bound
	// Uploaded counts only entries that are in the bucket, both for the answer and for AtLeast. The entry at AtLeast is
	// then uploaded at once; if it is lost, the error is a *DataLossError. Only Tail accepts Uploaded.
	Uploaded bool
	// Incarnation is that of the cluster when the caller got its position: the LSN of FromLSN or,
	// for Tail, AtLeast. A cluster that is restored from an older copy gives LSNs out again. If it
	// has lost entries before the position, the error is a *BeyondTailError. 0 checks nothing.
	Incarnation uint64
	// Stable makes Tail return the first LSN of the oldest open transaction, if there is one. A read ignores it.
	Stable bool
	// ByDefault says that the other fields stand for the default of package wpd, and not for a caller's choice. A read that
	// ends below the tail that the node knows then needs no confirmation, and a read-only instance may lack the entries
	// of the last second. A read without Follow waits up to 20 s for open transactions, and then fails.
	ByDefault bool
}

// From says which position of a log a read starts at.
type From int

// The start positions. A position that mentions Value or Time uses that field of the request.
const (
	FromEarliest From = iota // the first LSN left
	FromTail                 // the durable tail, or the start of the oldest open transaction
	FromLSN                  // Value
	FromLast                 // Value entries before the durable tail, or the first left
	FromTime                 // the first entry appended at Time or later
)

// ReadRequest opens a stream. The stream ends as soon as To, Until or Limit is reached. Without Follow it also ends at the
// durable tail.
type ReadRequest struct {
	Log    fragment.LogID
	From   From
	Value  uint64
	Time   fragment.Micros
	To     fragment.LSN    // end before this LSN; 0: no
	Until  fragment.Micros // end before the first entry appended at this time or later; 0: no
	Limit  uint64          // end after so many entries; 0: no
	Follow bool            // at the tail, wait for more
	Level  Level
	// Uncommitted asks for the log as it is stored, with open and aborted transactions and their markers
	// (fragment.Batch.Marker). Otherwise the stream skips aborted entries and markers. At an open transaction
	// it ends, or waits if it follows or its Level promises later entries.
	Uncommitted bool
	// WholeLog makes a read without Follow fail with ErrInvalid if the log's restore has not finished.
	WholeLog bool
	// WholeTopic makes the read fail with ErrInvalid if the log is one of several partitions. It is for a caller that has
	// named no partition: a topic that has grown from one has the name of its partition 0. A follower fails when it
	// notices the growth.
	WholeTopic bool
	// History is a mark that the caller got with its position. If the log has other entries before it, the error
	// is ErrOtherHistory.
	History HistoryMark
	// Backward reads from the position down, to the first LSN left or to the position of To or Until. It takes
	// FromTail, FromLSN and FromTime, and no Follow.
	Backward bool
	// LastOmitsChunks says that FromLast does not count the chunks of large values. The stream has them all the same.
	LastOmitsChunks bool
	// Eager and OnlyEnd are for the windows of a backward read, which have FromLSN and To. With Eager, the stream's
	// Prefetch loads all its slices at once. With OnlyEnd, the stream may start later than Value, so that they are few.
	// They are not sent over gRPC.
	Eager, OnlyEnd bool
	// Memory is for the node's own front ends and package wpd; other callers leave it nil. It is not sent over gRPC.
	Memory *ReadMemory
}

// Past returns the read's position once it has passed the LSNs [from, to).
func (r ReadRequest) Past(from, to fragment.LSN) fragment.LSN {
	if r.Backward {
		return from
	}
	return to
}

// Stream gives a log's batches in order. In a backward read, each chunk or loss ends where the one before it
// began, and Position is that LSN. Not safe for concurrent use.
type Stream interface {
	// Next returns the next batches, at least one, exactly as they were appended. The first may begin before the stream's
	// position and the last may extend past its end, so the caller drops the entries outside [Chunk.From, Chunk.To). The
	// bytes are shared and must not be changed; they may be kept.
	//
	// Errors: io.EOF at the end, *DataLossError (the next call continues after the lost range), *TrimmedError, ErrLogClosed
	// (with Follow, at the end of a closed log), ErrDeleted, ErrClosed, *LagError, ErrUnavailable (the next call tries
	// again), or the context's.
	Next(ctx context.Context) (Chunk, error)
	// Position is the LSN of the next entry. Right after opening, it is the LSN that the request's position resolved to.
	Position() fragment.LSN
	// Close frees the stream; idempotent.
	Close() error
}

// Chunk is a run of batches of one log. They leave no LSN out, so a gap is always an error. A sparse
// batch is the only one of its chunk, and has exactly the chunk's range.
type Chunk struct {
	Batches  []fragment.Batch
	From, To fragment.LSN // the range of their entries that belongs to the answer
	Tail     fragment.LSN // the durable tail when the chunk was made
	// Age is an upper bound of the time since Tail was known to be current. It is math.MaxInt64 if that is unknown.
	Age time.Duration
	// Cleaned is zero unless compaction by key has passed these entries.
	Cleaned CleanedPart
	// OpenTransaction comes with io.EOF. It says that an open transaction has ended the stream early. In a backward read it is
	// about the start, and may come with any result.
	OpenTransaction bool
	// TailUnconfirmed comes likewise. It says that the stream has ended at the last uploaded entry of a journal log,
	// because the log's writer did not answer.
	TailUnconfirmed bool
	// Buffer is nil unless ReadRequest.Memory asks for it. If it is set, it holds Batches, and belongs to the caller.
	Buffer *ReadBuffer
	// Private is false unless ReadRequest.Memory asks for it. It says that the caller may change the entries of Batches.
	Private bool
}

// CleanedPart describes the cleaned part of a log at the moment when entries were read from it.
type CleanedPart struct {
	To               fragment.LSN // its end
	DroppedTombstone fragment.LSN // as in CleaningInfo
}

// Count returns the number of entries in [From, To), which is what a Limit counts.
func (c Chunk) Count() uint64 {
	if len(c.Batches) == 1 && c.Batches[0].Sparse() {
		return uint64(c.Batches[0].Count())
	}
	return uint64(c.To - c.From)
}

// WholeRead returns the request of a strict read, whose caller knows the log by a name. That is empty if it has only the id.
func WholeRead(r ReadRequest, name string) ReadRequest {
	namesTopic := name != "" && !strings.Contains(name, "~")
	r.WholeLog = true
	r.WholeTopic = r.WholeTopic || namesTopic
	return r
}

// CheckWhole refuses a read that would give only a part of what its caller has asked for. See ReadRequest.WholeLog
// and WholeTopic. restoring says that the log's restore has not finished.
func CheckWhole(r ReadRequest, log string, partitions int, restoring bool) error {
	topic, _, _ := strings.Cut(log, "~")
	switch {
	case r.WholeTopic && partitions > 1:
		return fmt.Errorf("%w: %s is a topic with %d partitions, and a read covers only one; read %[2]s~0 to %[2]s~%[4]d, %[5]s",
			ErrInvalid, topic, partitions, partitions-1, acceptLess)
	case r.WholeLog && !r.Follow && restoring:
		return fmt.Errorf("%w: %s may be incomplete, because its restore has not finished; run the restore to its end, keep what has arrived with wpd log promote %s, %s",
			ErrInvalid, log, topic, acceptLess)
	}
	return nil
}
