package bucketjournal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var (
	rigOwner = Owner{Cluster: "c1", Bucket: "s3://main"}
	rigChain = chainName{0x2a, fragment.Nonce([]byte("nonce of a boot!"))}
	rigKeys  = chainSlots{name: rigChain}

	errInjected = errors.New("injected failure")
	fullBody    = make([]byte, journal.BatchBytes)
)

// rig is the journal buckets of a deployment with one chain.
type rig struct {
	t       *testing.T
	zones   []*blobtest.Mem
	members []fragment.JournalBucket
}

// withRig runs a test in fake time, on n buckets that are members already.
func withRig(t *testing.T, n int, test func(*testing.T, *rig)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for the requests that are under way
		r := &rig{t: t}
		for range n {
			r.zones = append(r.zones, blobtest.NewMem())
		}
		first := r.start()
		for _, status := range first.Status() {
			require.NoError(t, status.Err)
			r.members = append(r.members, status.JournalBucket)
		}
		require.NoError(t, first.Close(t.Context()))
		test(t, r)
	})
}

// slots returns the numbers of the chain's slots in a zone.
func (r *rig) slots(zone int) []uint64 {
	slots, err := chainSlots{store: blobstore.New(r.zones[zone], blobstore.Options{}), name: rigChain}.list(r.t.Context())
	require.NoError(r.t, err)
	return slots
}

// fences returns the slots that hold a fence.
func (r *rig) fences(zone int) []uint64 {
	return slices.DeleteFunc(r.slots(zone), func(n uint64) bool {
		b, _ := r.zones[zone].Object(rigKeys.key(n))
		h, err := decodeHeader(rigKeys.key(n), b)
		return err != nil || !h.fence
	})
}

func (r *rig) has(zone int, key string) bool {
	_, ok := r.zones[zone].Object(key)
	return ok
}

// lose removes a zone's objects below a prefix.
func (r *rig) lose(zone int, prefix string) {
	keys := r.zones[zone].Keys(prefix)
	require.NotEmpty(r.t, keys)
	for _, key := range keys {
		r.zones[zone].Lose(key)
	}
}

// request is one attempt at a store.
type request struct {
	zone    int
	op, key string
	// do carries the request out. That of a create or a delete may be called at any time, and repeatedly.
	do   func() error
	keys *[]string // the answer of a listing
}

func (q request) is(op, key string) bool { return q.op == op && q.key == key }

// network decides what becomes of a process's requests.
type network func(context.Context, request) error

// process is a Set with its own network.
type process struct {
	*Set
	rig      *rig
	network  atomic.Pointer[network]
	requests atomic.Int64
	warnings warningCounter
	isSealed atomic.Bool // what its metadata say of the chain
}

// open returns a process that has not called Check. net and probe may be nil.
func (r *rig) open(zones []*blobtest.Mem, net network, probe func(context.Context, *blobstore.Bucket) error) *process {
	p := &process{rig: r}
	p.route(net)
	c := Config{Probe: probe, Logger: slog.New(&p.warnings)}
	for i, mem := range zones {
		store := blobstore.NewAt(zoneClient{mem, p, i}, blobstore.Place{Local: true}, blobstore.Options{})
		open := func(context.Context) (*blobstore.Bucket, func() error, error) { return store, store.Close, nil }
		c.Places = append(c.Places, Place{URL: fmt.Sprint("zone-", i), Open: open})
	}
	p.Set = Open(c)
	r.t.Cleanup(func() { require.NoError(r.t, p.Close(context.Background())) })
	return p
}

func (p *process) join(owner Owner) error {
	if err := p.Check(p.rig.t.Context(), owner); err != nil {
		return err
	}
	return p.Claim(p.rig.t.Context())
}

// start returns a running process of the deployment.
func (r *rig) start() *process {
	p := r.open(r.zones, nil, nil)
	require.NoError(r.t, p.join(rigOwner))
	p.StartSweeping(func(fragment.Epoch) bool { return p.isSealed.Load() })
	return p
}

// route replaces the process's network. nil is one without faults.
func (p *process) route(net network) {
	if net == nil {
		net = func(_ context.Context, q request) error { return q.do() }
	}
	p.network.Store(&net)
}

// hold delays the matching requests until release is called.
func (p *process) hold(match func(request) bool) (release func()) {
	released := make(chan struct{})
	var held atomic.Bool
	p.route(func(ctx context.Context, q request) error {
		if match(q) {
			held.Store(true)
			select {
			case <-released:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return q.do()
	})
	return func() {
		require.True(p.rig.t, held.Load(), "no request was held")
		close(released)
		time.Sleep(3 * time.Second)
	}
}

func anyRequest(request) bool { return true }

func createOf(slot uint64) func(request) bool {
	return func(q request) bool { return q.is("create", rigKeys.key(slot)) }
}

// seal tells the process that the chain's seal is committed, and lets it sweep.
func (p *process) seal() {
	p.isSealed.Store(true)
	p.SweepSoon()
	time.Sleep(time.Second)
}

func (p *process) chainMembers() []journal.Member { return p.Members(rigChain.nonce, p.rig.members) }

// fence returns the answer of the first member.
func (p *process) fence() journal.Held {
	held, err := p.chainMembers()[0].Fence(p.rig.t.Context(), rigChain.epoch, nil)
	require.NoError(p.rig.t, err)
	return held
}

// zoneClient sends a process's requests to one zone through its network.
type zoneClient struct {
	*blobtest.Mem
	p    *process
	zone int
}

func (c zoneClient) send(ctx context.Context, q request) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	q.zone = c.zone
	c.p.requests.Add(1)
	return (*c.p.network.Load())(ctx, q)
}

func (c zoneClient) Create(ctx context.Context, key string, parts [][]byte) error {
	return c.send(ctx, request{op: "create", key: key, do: func() error { return c.Mem.Create(context.Background(), key, parts) }})
}

func (c zoneClient) Delete(ctx context.Context, key string) error {
	return c.send(ctx, request{op: "delete", key: key, do: func() error { return c.Mem.Delete(context.Background(), key) }})
}

func (c zoneClient) ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	err = c.send(ctx, request{op: "read", key: key, do: func() (err error) {
		data, size, err = c.Mem.ReadRange(ctx, key, offset, length)
		return err
	}})
	return data, size, err
}

// List is that of a directory bucket: it takes only folders, and does not sort.
func (c zoneClient) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		var keys []string
		err := c.send(ctx, request{op: "list", key: prefix, keys: &keys, do: func() error {
			keys = c.Keys(prefix)
			slices.Reverse(keys)
			return nil
		}})
		if after != "" || !strings.HasSuffix(prefix, "/") {
			err = fmt.Errorf("cannot list %q after %q", prefix, after)
		}
		if err != nil {
			yield("", err)
			return
		}
		for _, key := range keys {
			if !yield(key, nil) {
				return
			}
		}
	}
}

// warningCounter is a slog.Handler.
type warningCounter struct{ atomic.Int64 }

func (*warningCounter) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (w *warningCounter) WithAttrs([]slog.Attr) slog.Handler         { return w }
func (w *warningCounter) WithGroup(string) slog.Handler              { return w }

func (w *warningCounter) Handle(context.Context, slog.Record) error {
	w.Add(1)
	return nil
}

// chainWriter is the chain's Sender, and what it was told.
type chainWriter struct {
	*journal.Sender
	t         *testing.T
	committed atomic.Uint64

	mu   sync.Mutex
	sent []journal.Record
}

// write begins the chain. It uses the process's own members unless others are given.
func (p *process) write(members ...journal.Member) *chainWriter {
	w := &chainWriter{t: p.rig.t}
	store, err := journal.Open(journal.Options{Logger: slog.New(&p.warnings)})
	require.NoError(w.t, err)
	if members == nil {
		members = p.chainMembers()
	}
	w.Sender = store.NewSender(journal.SenderConfig{Epoch: rigChain.epoch, Members: members, Committed: w.committed.Store})
	w.t.Cleanup(w.Close)
	return w
}

// send adds a record to fragment n.
func (w *chainWriter) send(n uint64, body []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	head := fmt.Append(nil, "record ", len(w.sent)+1)
	w.sent = append(w.sent, journal.Record{Seq: w.Send(n, head, body), Fragment: n, Head: head, Body: body})
}

// put sends a record to each of the fragments. A member that works stores each in a slot of its own.
func (w *chainWriter) put(fragments ...uint64) {
	for _, n := range fragments {
		w.send(n, nil)
		time.Sleep(time.Millisecond)
	}
}

func (w *chainWriter) records() []journal.Record {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sent
}

func (w *chainWriter) requireCommitted(seq uint64) {
	w.t.Helper()
	require.Equal(w.t, seq, w.committed.Load(), "the last committed record")
}

// requirePrefix checks that an answer has what was sent after its uploaded fragments, up to its last record.
func (w *chainWriter) requirePrefix(held journal.Held) {
	w.t.Helper()
	want := slices.DeleteFunc(slices.Clone(w.records()[:held.Last]), func(r journal.Record) bool { return r.Fragment <= held.Uploaded })
	same := func(a, b journal.Record) bool {
		return a.Seq == b.Seq && a.Fragment == b.Fragment && bytes.Equal(a.Head, b.Head) && bytes.Equal(a.Body, b.Body)
	}
	require.True(w.t, slices.EqualFunc(want, held.Records, same), "the answer has %d records up to %d, and not the %d that were sent", len(held.Records), held.Last, len(want))
}

// requireAnswer checks that an answer is intact, and ends with a record.
func (w *chainWriter) requireAnswer(held journal.Held, last uint64) {
	w.t.Helper()
	require.True(w.t, held.Intact, held.Damage)
	require.Equal(w.t, last, held.Last, "the last record of the answer")
	w.requirePrefix(held)
}
