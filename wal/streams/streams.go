// Package streams has what the log's writer needs to serve the Durable Streams protocol: a
// stream's attributes, the request that reaches the writer, and the rules by which the writer
// accepts an append. It knows nothing of HTTP; package httpapi does.
package streams

import (
	"context"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Writer answers requests. Errors are those of package api. Only ErrUncertain leaves it open
// whether a Post was stored.
type Writer interface {
	Do(ctx context.Context, r Request) (Result, error)
}

// AdmitTimeout bounds the wait for a log's writer, and there for room in the buffer. It covers a
// takeover. Only the context bounds the wait for the outcome of a Post that the writer has taken.
const AdmitTimeout = 20 * time.Second

// LentPrefix begins the name of a producer that a node lends to a post without one. No header can
// have such a name. Each post has a new epoch and sequence 0. The stream remembers the post's
// end in place of the sequence, so a Duplicate has the same Tail as the first answer.
const LentPrefix = "\x00@"

// Request asks for the state of a log as of the call, or changes it.
type Request struct {
	Log   fragment.LogID
	Post  *Post // nil: nothing is appended
	Renew bool  // the request starts the log's time to live anew
	// Wait delays the answer, for at most this long, while the log is open and its tail is at Tail.
	Wait time.Duration
	Tail fragment.LSN
}

// Repeatable reports whether the request has its effect once, however often it is made.
func (r Request) Repeatable() bool {
	return r.Post == nil || r.Post.Producer != "" || len(r.Post.Messages) == 0
}

// Post is an append that takes effect as a whole or not at all.
type Post struct {
	Messages        [][]byte            // one entry each
	Headers         [][]fragment.Header // of the first messages; those after them have none
	Close           bool
	Seq             string // must be above the last one; empty: none
	Producer        string // empty: none
	Epoch, Sequence uint64
	IfTail          fragment.LSN        // 0: any
	Generation      fragment.Generation // of the exclusive writer that sends it; 0: none does
}

// HeadersOf returns the headers of message i.
func (p *Post) HeadersOf(i int) []fragment.Header {
	if i < len(p.Headers) {
		return p.Headers[i]
	}
	return nil
}

// Verdict is what became of a Post. Only Stored changed anything.
type Verdict uint32

// The verdicts. Their numbers travel between nodes.
const (
	Stored     Verdict = iota
	Duplicate          // it was stored before, or it closes a closed log
	Closed             // the log takes no more
	StaleEpoch         // the producer is at a higher epoch, or used this sequence before the primary took the stream
	EpochStart         // a new epoch does not begin with sequence 0
	Gap                // the sequence is not the producer's next
	SeqBehind          // Seq is not above the last one
	TailMoved          // the tail is not at IfTail
	Forgotten          // Gap of an unknown producer, in a stream that has forgotten some
)

// Result is the answer to a request. All that it says is durable.
type Result struct {
	Verdict Verdict
	Tail    fragment.LSN
	Closed  bool
	// Epoch and Next are the producer's epoch and its next sequence.
	Epoch, Next uint64
	// Expires is when the log expires unless it is renewed; 0: never.
	Expires fragment.Micros
	// Without a Post, Tail ends before the oldest open transaction, and Unstable LSNs follow it.
	Unstable fragment.LSN
	// Skips says that some LSNs may be markers or aborted entries.
	Skips bool
	// Partitions are those of the log's topic. They are 0 for a Post, and from a writer of 0.8.0.
	Partitions int
	// Time is when a Post was stored, and Durability where the entries before Tail are. Only the answer to a Post
	// has them.
	Time       fragment.Micros
	Durability api.Durability
	// History is the mark of Tail. Only the answer to another node has it.
	History api.HistoryMark
}

// Decide applies the protocol's rules to a post. state may be nil. For a post that is to be
// stored, change is what it adds to the state; nil: nothing.
func Decide(state *fragment.StreamState, tail fragment.LSN, p *Post) (r Result, change *fragment.StreamState) {
	if state == nil {
		state = &fragment.StreamState{}
	}
	r = Result{Tail: tail, Closed: state.Closed != 0, Epoch: p.Epoch}
	if p.Producer == takenName {
		r.Verdict, change = decideTaken(state, p)
		return r, change
	}
	var last *fragment.StreamProducer
	if p.Producer != "" {
		last = findProducer(state, p.Producer)
	}
	if last != nil {
		r.Epoch, r.Next = last.Epoch, last.Sequence+1
	}
	sameEpoch := last != nil && p.Epoch == last.Epoch
	var firstOwn uint64 // the lower sequences are those of the primary's predecessors
	if sameEpoch && p.Generation != 0 {
		firstOwn = inherited(state, last)
	}
	lent := strings.HasPrefix(p.Producer, LentPrefix)
	switch {
	case lent && sameEpoch:
		r.Verdict, r.Tail, r.Closed = Duplicate, fragment.LSN(last.Sequence), p.Close
	case p.Epoch < r.Epoch, p.Sequence < firstOwn:
		r.Verdict = StaleEpoch
	case r.Closed && sameEpoch && p.Sequence == last.Sequence && last.Version == state.Closed,
		r.Closed && p.Producer == "" && len(p.Messages) == 0:
		r.Verdict = Duplicate
	case r.Closed:
		r.Verdict = Closed
	case sameEpoch && p.Sequence < r.Next:
		r.Verdict = Duplicate
	case p.Epoch > r.Epoch && p.Sequence != 0:
		r.Verdict = EpochStart
	case last == nil && p.Sequence != 0 && floorAfter(state) > 1:
		r.Verdict = Forgotten
	case p.Epoch == r.Epoch && p.Sequence != r.Next:
		r.Verdict = Gap
	case p.Seq != "" && p.Seq <= state.Seq:
		r.Verdict = SeqBehind
	case p.IfTail != 0 && p.IfTail != tail:
		r.Verdict = TailMoved
	}
	if r.Verdict != Stored {
		return r, nil
	}
	r.Tail, r.Closed, r.Epoch, r.Next = tail+fragment.LSN(len(p.Messages)), p.Close, p.Epoch, p.Sequence+1
	if !p.Close && p.Seq == "" && p.Producer == "" {
		return r, nil
	}
	change = &fragment.StreamState{Version: state.Version + 1, Seq: p.Seq}
	if continues := firstOwn != 0 && p.Sequence == firstOwn; continues {
		change.Producers = []fragment.StreamProducer{{Name: continuedName(p.Producer), Epoch: p.Epoch, Sequence: firstOwn, Version: change.Version}}
		change.Version++
	}
	if p.Close {
		change.Closed = change.Version
	}
	if p.Producer != "" {
		change.Producers = append(change.Producers, fragment.StreamProducer{Name: p.Producer, Epoch: p.Epoch, Sequence: p.Sequence, Version: change.Version})
		change.Floor = floorAfter(state)
	}
	if lent {
		change.Producers[0].Sequence = uint64(r.Tail)
	}
	return r, change
}

// Batches encodes the post's messages. The batches have no producer: the log's StreamState
// recognises a repeated post. Errors: *fragment.LimitError.
func (p *Post) Batches(limits fragment.Limits, codec fragment.Codec, g fragment.Generation) ([]fragment.Batch, error) {
	var all []fragment.Batch
	b := fragment.BatchBuilder{Limits: limits}
	for i, m := range p.Messages {
		if err := b.Add(p.HeadersOf(i), m); err != nil {
			return nil, err
		}
		if i+1 == len(p.Messages) || !b.Fits(p.HeadersOf(i+1), p.Messages[i+1]) {
			all = append(all, b.Finish(fragment.BatchMeta{Generation: g, Codec: codec}))
		}
	}
	return all, nil
}
