package router

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// catchUpTime is how long a reader must have read from the bucket for another round to pay.
	catchUpTime = time.Second
	// bucketTimeout is how long a read waits for the bucket before the writer serves it.
	bucketTimeout = 2 * time.Second
	// chunkTimeout is the same for a later chunk, which may also wait for other readers. The bucket itself would
	// retry for a minute.
	chunkTimeout = 5 * time.Second
)

// uploadedPart reads a journal log of another node from the bucket, up to where it was uploaded at
// the opening. The tail and age of its chunks are the writer's, so no reader takes the end of the
// part for that of the log. It implements api.Stream.
type uploadedPart struct {
	api.Stream
	s      *Router
	addr   string // of the writer
	log    fragment.LogID
	maxLag time.Duration
	opened time.Time

	compacted bool         // by key
	skips     bool         // the log may have transactions
	end       fragment.LSN // of the part

	// The writer's last answer.
	tail  fragment.LSN
	age   time.Duration
	asked time.Time
}

// openUploaded opens the uploaded part of what is still to come. The part is nil if there is none,
// or this node cannot read it. done and err are those of askWriter.
func (st *routedStream) openUploaded(ctx context.Context, addr string) (_ *uploadedPart, done bool, err error) {
	s, r := st.s, st.r
	end, done, err := s.askTail(ctx, addr, r.Log, api.Level{Uploaded: true, Stable: !r.Uncommitted})
	if !done {
		return nil, false, nil
	}
	var first, uncleaned fragment.LSN
	var compacted, skips bool
	s.meta.View(func(m *fsm.State) {
		skips = m.UsesTransactions()
		if l, ok := m.Log(r.Log); ok {
			first = l.Start()
			uncleaned = l.First
			compacted = l.Config.Compaction.Enabled
		}
	})
	nothingUploaded := end <= first || r.From == api.FromLSN && fragment.LSN(r.Value) >= end
	if err != nil || r.Level.Uploaded || nothingUploaded {
		return nil, true, nil // the writer serves the read, or says what is wrong with it
	}
	p := &uploadedPart{s: s, addr: addr, log: r.Log, maxLag: r.Level.MaxLag, opened: time.Now(), compacted: compacted, skips: skips, end: end}
	if api.MayEndBelowTail(r) { // the writer confirms the read if that gets to the tail
		r.Level = api.Level{}
	}
	if done, err := p.ask(ctx, r.Level); !done || err != nil {
		return nil, done, err
	}
	if r.From == api.FromLast {
		r.From, r.Value = api.FromLSN, max(uint64(p.tail)-min(r.Value, uint64(p.tail)), uint64(first))
		if from := fragment.LSN(r.Value); from >= end || from < uncleaned || skips { // the writer counts what is left of the LSNs
			return nil, true, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	// This node must know of all trims. The default promises only entries, and takes no second confirmation.
	if r.Level.Linearizable && !r.Level.ByDefault && s.meta.Confirm(ctx) != nil {
		return nil, true, nil
	}
	r.Follow = false
	r.Level = api.Level{AtLeast: end - 1}
	if r.To == 0 || r.To > end {
		r.To = end
	}
	if p.Stream, err = st.logs.Read(ctx, r); err != nil {
		return nil, true, nil // as above
	}
	if p.Position() >= end {
		return nil, true, p.Close()
	}
	return p, true, nil
}

// ask asks the writer for the tail. The results are those of askWriter.
func (p *uploadedPart) ask(ctx context.Context, level api.Level) (done bool, err error) {
	_, done, err = askWriter(ctx, p.s, p.addr, func(ctx context.Context, writer *client.Service) (struct{}, error) {
		asked := time.Now()
		tail, age, err := writer.Tail(ctx, p.log, level)
		if err == nil {
			p.tail, p.age, p.asked = tail, age, asked
		}
		return struct{}{}, err
	})
	return done, err
}

// linearEnd returns where a linearizable read without Follow ends. While a transaction is open, only the writer
// can tell, because the read goes on over the marker. The request then keeps its own end.
func (p *uploadedPart) linearEnd(ctx context.Context, r api.ReadRequest) fragment.LSN {
	if !p.skips || r.Uncommitted || p.end >= p.tail {
		return p.tail
	}
	stable, done, err := p.s.askTail(ctx, p.addr, p.log, api.Level{Linearizable: true, Stable: true})
	asksForLess := r.To != 0 && r.To < stable
	if !done || err != nil || stable < p.tail || asksForLess {
		return r.To
	}
	return stable
}

// Next implements api.Stream.
func (p *uploadedPart) Next(ctx context.Context) (api.Chunk, error) {
	age := min(p.age, math.MaxInt64/2) + time.Since(p.asked)
	if p.maxLag > 0 && age > p.maxLag {
		if _, err := p.ask(ctx, api.Level{MaxLag: p.maxLag}); err != nil {
			return api.Chunk{}, fmt.Errorf("%w: ask the writer of log %d for its tail: %v", api.ErrUnavailable, p.log, err)
		}
		age = p.age
	}
	bounded, cancel := context.WithTimeout(ctx, chunkTimeout)
	defer cancel()
	c, err := p.Stream.Next(bounded)
	switch {
	case err == nil:
		c.Tail, c.Age = max(c.Tail, p.tail), age
	case bounded.Err() != nil && ctx.Err() == nil:
		return api.Chunk{}, fmt.Errorf("%w: the bucket has not delivered log %d within %v", api.ErrUnavailable, p.log, chunkTimeout)
	}
	return c, err
}
