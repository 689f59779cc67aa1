package journal

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// BatchBytes is the size at which a batch takes no further record.
const BatchBytes = 2 << 20

// reconnect paces the attempts to reach a member.
var reconnect = retry.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}

// SenderConfig configures a Sender. The callbacks run on the Sender's goroutines, with no lock
// held. They may call any method but Close.
type SenderConfig struct {
	Epoch   fragment.Epoch
	Members []Member
	// Committed reports that all records up to seq are committed. Calls do not overlap, and seq
	// rises. It delays a member's next write, so it should not block.
	Committed func(seq uint64)
	// Failed reports that a member will take no more records: err is ErrFenced or ErrDamaged.
	// The Sender goes on with the others. It may be nil.
	Failed func(member int, err error)
}

// Sender replicates one chain's records. It keeps each record until its fragment is uploaded,
// so the caller must bound what is not. Safe for concurrent use.
type Sender struct {
	SenderConfig
	store     *Store
	cancel    context.CancelFunc
	callbacks sync.WaitGroup // those that run; added to under mu, unless closed

	mu        sync.Mutex // guards what follows, and the fields of the replicas
	replicas  []*replica
	records   []Record  // from first on; batches point into it, so its elements never change
	first     uint64    // the first record that is not uploaded
	pending   []backlog // of each fragment in records
	uploaded  uint64
	committed uint64
	commits   sampler // from Send to the commit
	reporting bool    // a goroutine is calling Committed
	closed    bool
}

// backlog is what one fragment has in the journals.
type backlog struct {
	fragment uint64
	records  int
	bytes    int64
	since    time.Time // when the first record with content came
}

// replica is the Source of one member.
type replica struct {
	s    *Sender
	wake chan struct{}

	connected bool      // the member has said where to continue
	next      uint64    // the next record to send
	told      uint64    // the last Uploaded that was sent
	held      uint64    // the last record that the member has acknowledged
	since     time.Time // of its last progress, or when it was last connected and had all records
	err       error     // why the last attempt ended, until the member makes progress
	writes    sampler   // from Next to Ack
}

// NewSender starts to replicate a chain whose writer is this node. Close must follow.
func (s *Store) NewSender(c SenderConfig) *Sender {
	ctx, cancel := context.WithCancel(context.Background())
	x := &Sender{SenderConfig: c, store: s, cancel: cancel, first: 1}
	for range c.Members {
		x.replicas = append(x.replicas, &replica{s: x, wake: make(chan struct{}, 1), since: time.Now()})
	}
	for i := range c.Members {
		go x.replicate(ctx, i)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.senders[x] = true
	return x
}

// Send adds a record to fragment n and returns its sequence number. It never blocks. The numbers
// n must not decrease, and must be above those passed to Uploaded. The bytes are not copied and
// must never change again. Together they may be RecordBytesMax long.
func (s *Sender) Send(n uint64, head, body []byte) uint64 {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	seq := s.lastLocked() + 1
	s.records = append(s.records, Record{Seq: seq, Fragment: n, Head: head, Body: body})
	if len(s.pending) == 0 || s.pending[len(s.pending)-1].fragment != n {
		s.pending = append(s.pending, backlog{fragment: n})
	}
	p := &s.pending[len(s.pending)-1]
	if p.since.IsZero() && s.records[len(s.records)-1].HasContent() {
		p.since = now
	}
	s.commits.begin(seq, now)
	p.records++
	p.bytes += int64(len(head) + len(body))
	for _, r := range s.replicas {
		if r.connected && r.held == seq-1 {
			r.since = now
		}
		r.signal()
	}
	return seq
}

func (s *Sender) lastLocked() uint64 { return s.first + uint64(len(s.records)) - 1 }

// Uploaded reports that the fragments up to n are in the bucket. The members drop their records.
func (s *Sender) Uploaded(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n <= s.uploaded {
		return
	}
	drop := 0
	for len(s.pending) > 0 && s.pending[0].fragment <= n {
		drop, s.pending = drop+s.pending[0].records, s.pending[1:]
	}
	// The copy lets go of the dropped bytes.
	s.records = append(make([]Record, 0, len(s.records)), s.records[drop:]...)
	s.uploaded, s.first = n, s.first+uint64(drop)
	for _, r := range s.replicas {
		r.signal()
	}
}

// Held returns the records that are not uploaded, committed or not. A live writer can seal its
// chain from them without a fence, provided that it acknowledges nothing that it sends later.
func (s *Sender) Held() Held {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Held{Intact: true, Uploaded: s.uploaded, Last: s.lastLocked(), Records: slices.Clip(s.records)}
}

// MemberStatus says how one member keeps up.
type MemberStatus struct {
	Connected bool
	Held      uint64        // the last record that it has acknowledged
	Stalled   time.Duration // for how long it has lacked records or a connection, and made no progress
	Err       error         // why the last attempt failed; nil once the member makes progress
}

// Status returns that of each member, in the order of SenderConfig.Members.
func (s *Sender) Status() []MemberStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]MemberStatus, len(s.replicas))
	for i, r := range s.replicas {
		all[i] = MemberStatus{Connected: r.connected, Held: r.held, Err: r.err}
		if r.held < s.lastLocked() || !r.connected {
			all[i].Stalled = time.Since(r.since)
		}
	}
	return all
}

// Timings returns how long some of the latest records took from Send to their commit, and how long each member
// took to store some of its latest batches.
func (s *Sender) Timings() (commits Timings, writes []Timings) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.replicas {
		writes = append(writes, r.writes.timings)
	}
	return s.commits.timings, writes
}

// Close stops the replication. No callback runs after it has returned. It is idempotent.
// It does not wait for the members, because a write to this node's own disk may hang.
func (s *Sender) Close() {
	s.cancel()
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.callbacks.Wait()
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	delete(s.store.senders, s)
}

// replicate feeds one member until the Sender is closed or the member fails for good.
func (s *Sender) replicate(ctx context.Context, i int) {
	r := s.replicas[i]
	for attempt := 0; ; attempt++ {
		err := s.Members[i].Replicate(ctx, s.Epoch, r)
		if ctx.Err() != nil {
			return
		}
		s.mu.Lock()
		fresh := r.err == nil
		if r.connected && r.held == s.lastLocked() {
			r.since = time.Now()
		}
		r.connected, r.err = false, err
		s.mu.Unlock()
		if errors.Is(err, ErrFenced) || errors.Is(err, ErrDamaged) {
			s.reportFailed(i, err)
			return
		}
		if fresh {
			attempt = 0
			s.store.opts.Logger.Warn("a journal member takes no records; retrying", "chain", uint64(s.Epoch), "member", i, "err", err)
		}
		if retry.Sleep(ctx, reconnect.Delay(attempt)) != nil {
			return
		}
	}
}

func (s *Sender) reportFailed(member int, err error) {
	s.mu.Lock()
	if s.closed || s.Failed == nil {
		s.mu.Unlock()
		return
	}
	s.callbacks.Add(1)
	s.mu.Unlock()
	defer s.callbacks.Done()
	s.Failed(member, err)
}

func (r *replica) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Next implements Source. A member that lags continues at the first record that is not uploaded.
func (r *replica) Next(ctx context.Context) (Batch, error) {
	for ctx.Err() == nil {
		if b, ok := r.take(); ok {
			return b, nil
		}
		select {
		case <-r.wake:
		case <-ctx.Done():
		}
	}
	return Batch{}, context.Cause(ctx)
}

func (r *replica) take() (b Batch, ok bool) {
	s := r.s
	s.mu.Lock()
	defer s.mu.Unlock()
	r.next = max(r.next, s.first)
	records := s.records[r.next-s.first:]
	n := 0
	for size := 0; n < len(records) && size < BatchBytes; n++ {
		size += records[n].Size()
	}
	if n > 0 {
		r.writes.begin(records[n-1].Seq, time.Now())
	}
	ok = n > 0 || r.told < s.uploaded
	r.next, r.told = r.next+uint64(n), s.uploaded
	return Batch{Uploaded: s.uploaded, First: s.first, Records: records[:n:n]}, ok
}

// Ack implements Source. It calls Committed itself, which saves a goroutine switch.
func (r *replica) Ack(seq uint64) error {
	s := r.s
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return context.Canceled
	case seq > s.lastLocked():
		return errors.Join(ErrDamaged, errors.New("the member acknowledges a record that was never sent"))
	case seq < r.held:
		return errors.Join(ErrDamaged, errors.New("the member no longer has records that it acknowledged"))
	}
	if seq > r.held || seq == s.lastLocked() {
		r.held, r.since, r.err = seq, time.Now(), nil
	}
	r.writes.reached(seq)
	if !r.connected {
		r.connected, r.next, r.told = true, seq+1, 0
	}
	if s.reporting {
		return nil
	}
	s.reporting = true
	s.callbacks.Add(1)
	defer s.callbacks.Done()
	for seq := s.quorumLocked(); seq > s.committed; seq = s.quorumLocked() {
		s.committed = seq
		s.commits.reached(seq)
		s.mu.Unlock()
		s.Committed(seq)
		s.mu.Lock()
	}
	s.reporting = false
	return nil
}

// quorumLocked returns the last record that a majority holds.
func (s *Sender) quorumLocked() (seq uint64) {
	for _, r := range s.replicas {
		holders := 0
		for _, other := range s.replicas {
			if other.held >= r.held {
				holders++
			}
		}
		if holders >= Quorum(len(s.replicas)) {
			seq = max(seq, r.held)
		}
	}
	return seq
}
