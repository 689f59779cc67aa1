package wpd

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/txn"
	"github.com/wpd-io/wpd/wal/api"
)

// Atomic is an append to several logs: see Client.AppendAtomic.
type Atomic struct {
	// Parts are at most 256, one for each log. Together they have at most 100,000 entries and headers, and
	// 10 MiB, in which each of those counts 12 bytes more. Below feature level 6 that is 1,000,000 bytes.
	Parts []Part

	// ID makes the append safe to repeat, even from another process. The cluster remembers the last
	// Sequence that an ID has committed, and answers its repetition with the same LSNs. So use one ID
	// for each writer and count Sequence up, or one ID for each append.
	ID       string
	Sequence uint64
}

// Part is what an Atomic appends to one log.
type Part struct {
	Log     *Log    // may be nil if there is a Writer
	Entries []Entry // their LSN and Time are ignored
	// IfTail refuses the whole append unless the first entry gets this LSN; 0: no condition. Take it from
	// Reader.Position at the end of a read: markers and aborted entries move the tail too.
	IfTail LSN
	// Writer is the log's exclusive Writer, without which an exclusive log refuses the part. It needs feature
	// level 6. If a newer Writer has fenced it, the whole append fails with *FencedError, and it ends.
	//
	// The part follows the Writer's earlier appends, and its later ones wait for the outcome. If ctx ends
	// after the append was sent, the call returns ErrUncertain and the append goes on, like one of the Writer.
	// A refusal counts for StopOnError. Writer.Stored does not count the entries.
	Writer *Writer
}

// AppendAtomic appends to several logs in one transaction, and returns an Ack for each part. Readers get all
// entries or none. Each log also uses one LSN for the transaction's marker.
//
// For a part with a Writer, the marker is at Ack.To, and is stored before the call succeeds and before the Writer's
// next append. So that append gets the LSN Ack.To+1. This holds once the Writer's program has read the log to its
// end with Linearizable, because the markers of a predecessor may come until then.
//
// The call goes on through the failure of a node, and stores nothing twice. After ErrUncertain the entries may
// be stored: if there is an ID, repeat the call. After any other error, this call has committed nothing:
// *TailError, *SequenceError (the ID is past Sequence, or has used it for other entries), *FencedError (a log
// has an exclusive writer that is not its part's), *LimitError, *LevelError, ErrDeleted, ErrInvalid,
// ErrUnavailable, or the error that has ended a part's Writer. ErrStored says that the Sequence was
// committed before, and that a log of the call is deleted or has no usable key.
func (c *Client) AppendAtomic(ctx context.Context, a Atomic) (_ []Ack, err error) {
	service, err := serviceAs[api.Transactions](c)
	if err != nil {
		return nil, err
	}
	r := api.AtomicRequest{ID: a.ID, Sequence: a.Sequence}
	finished := func() {}
	if a.ID == "" {
		r = c.atomicIDs.take()
		anonymous := r
		finished = func() { c.atomicIDs.put(anonymous) }
	}
	turns := turnsOf(a.Parts)
	r.Parts, err = c.atomicParts(a)
	if err == nil {
		_, err = txn.CheckAtomic(r)
	}
	if err != nil {
		finished()
		turns.refuse(err)
		return nil, err
	}
	var stored []api.Ack
	if len(turns) == 0 {
		stored, err = service.AppendAtomic(ctx, r)
		finished()
	} else {
		call := &writersAtomic{client: c, service: service, request: r, turns: turns, mayRepeat: a.ID != "", finished: finished}
		stored, err = call.run(ctx)
	}
	var acks []Ack
	for _, x := range stored {
		acks = append(acks, Ack{From: x.From, To: x.To, Time: timeOf(x.Time), Durability: x.Durability})
	}
	return acks, c.explain(err)
}

// atomicParts returns the parts of an append's request. They share the entries' bytes.
func (c *Client) atomicParts(a Atomic) (parts []api.AtomicPart, _ error) {
	if a.ID == "" && a.Sequence != 0 {
		return nil, fmt.Errorf("%w: an atomic append with a Sequence needs an ID", ErrInvalid)
	}
	for i, p := range a.Parts {
		log, w := p.Log, p.Writer
		if log == nil && w != nil {
			log = w.handle
		}
		switch {
		case log == nil || log.client != c:
			return nil, fmt.Errorf("%w: part %d of the atomic append has no log of this client", ErrInvalid, i+1)
		case w == nil:
		case w.client != c || w.log != log.id:
			return nil, fmt.Errorf("%w: part %d of the atomic append has a Writer of another log or client", ErrInvalid, i+1)
		case !w.exclusive:
			return nil, fmt.Errorf("%w: the Writer of part %d of the atomic append is not exclusive; open it with Exclusive, or give only the Log", ErrInvalid, i+1)
		}
		if err := checkNotCopied(p.Entries...); err != nil {
			return nil, fmt.Errorf("part %d of the atomic append: %w", i+1, err)
		}
		part := api.AtomicPart{Log: log.id, IfTail: p.IfTail}
		if w != nil {
			w.mu.Lock()
			part.Generation = w.pipeline.generation
			w.mu.Unlock()
		}
		for _, e := range p.Entries {
			part.Entries = append(part.Entries, fragment.Entry{Headers: e.Headers, Data: e.Data})
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// atomicIDs are the ids that a client has made up and is not using, each with its last sequence. A new id
// costs a write to the bucket.
type atomicIDs struct {
	mu   sync.Mutex
	free []api.AtomicRequest
}

func (p *atomicIDs) take() (r api.AtomicRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.free) - 1; n >= 0 {
		r, p.free = p.free[n], p.free[:n]
	} else {
		r.ID = txn.AnonymousPrefix + rand.Text()
	}
	r.Sequence++
	return r
}

func (p *atomicIDs) put(r api.AtomicRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = append(p.free, r)
}
