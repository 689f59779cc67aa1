package kafka

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	fetchBytesMax = 16 << 20
	// readsAtOnce is how many partitions one request reads at a time if it does not keep their readers.
	readsAtOnce = 16
	// largeFetchWaitMax bounds the wait of a request that holds memory which others may need.
	largeFetchWaitMax = 5 * time.Second
	// zstdVersion is the first version of Fetch whose clients can decompress zstd.
	zstdVersion = 10
)

// fetchHandler serves Fetch. It has what all consumers share; connFetches has the state of one.
type fetchHandler struct {
	topics topics.Service
	logs   logservice.Router
	zone   string // of this node; empty: none

	responseBytesMax int                  // of the records in one response
	kept             *listenerbudget.Pool // what readers hold between fetches
	sessions         *listenerbudget.Pool // the partitions of fetch sessions and of waiting fetches
	coders           slots                // shared with produceHandler
	converted        convertedCache
}

func (h *fetchHandler) apis() []*endpoint {
	return []*endpoint{handle(4, 18, h.fetch)}
}

// fetching is a Fetch request in progress.
type fetching struct {
	h       *fetchHandler
	r       *request
	version int16
	rack    string // the client's zone; empty: unknown
	session *fetchSession
	least   int // bytes that the client would like to wait for
	room    int // bytes that may still be added
	bytes   int
	lacks   int  // of the response budget, for the first batch
	urgent  bool // an error or a limit makes waiting pointless
	behind  bool // the last collect found a partition that was not at its tail
}

// fetchPart is one partition of a session.
type fetchPart struct {
	// What the client has asked for, and what it was told.
	topic            *fetchTopic
	partition, limit int32
	offset           int64
	sent             topics.Bounds // zero: the next response must include the partition
	forgotten        bool

	// The state of the request in progress.
	full    bool
	replica int32 // the broker that the client is redirected to; 0: none
	log     fragment.LogID
	next    fragment.LSN
	bounds  topics.Bounds
	room    int
	data    []byte
	err     error
}

func (h *fetchHandler) fetch(ctx context.Context, r *request, req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	ctx = auth.With(ctx, r.call) // reads from the bucket are shared by token
	resp := kmsg.NewPtrFetchResponse()
	session, refused := r.conn.fetches.session(h.sessions, req)
	if refused != nil {
		resp.ErrorCode = refused.Code
		return resp, nil
	}
	if session.id == 0 {
		defer session.memory.Release()
	}
	if session.counted { // it has all that is needed of the request, which need not be counted while it waits
		req.Topics, req.ForgottenTopics = nil, nil
		r.frame.Release()
		r.decoded.Release()
	}
	tokenChanged := r.call.Changed()
	wait := time.Duration(req.MaxWaitMillis) * time.Millisecond
	if r.decoded.Charged() || req.MinBytes > smallBytes {
		wait = min(wait, largeFetchWaitMax)
	}
	if expires := r.call.Expires(); !expires.IsZero() {
		wait = min(wait, time.Until(expires)) // later records need a new login
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	f := &fetching{
		h: h, r: r, version: req.Version, rack: req.Rack, session: session,
		least: int(req.MinBytes), room: min(int(req.MaxBytes), h.responseBytesMax),
	}
	if committed := req.IsolationLevel == readCommitted; committed != session.committed {
		session.committed = committed
		session.quiet = false
	}
	f.resolve(ctx)
	changed := r.conn.fetches.watch(h.topics).Changed()
	select {
	case <-changed:
		session.quiet = false
	default:
	}
	for waiting := true; waiting; {
		if !session.quiet {
			f.collect(ctx)
		}
		if f.urgent || f.bytes >= f.least || session.active == 0 {
			break
		}
		select {
		case <-changed:
			session.quiet = false
		case <-timeout.C:
			waiting = false
		case <-tokenChanged: // the next request checks the permissions again
			waiting = false
		case <-ctx.Done():
			waiting = false
		}
	}
	if err := r.call.Valid(); err != nil {
		return nil, err
	}
	resp.SessionID = session.id
	if !session.quiet {
		f.fill(resp)
		f.countBytes()
		session.quiet = !f.behind && !f.urgent && f.bytes == 0
	}
	return resp, nil
}

// collect adds the records that the partitions have now.
func (f *fetching) collect(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var behind []*fetchPart
	for p := range f.session.inTurn() {
		if p.err != nil || p.full {
			continue
		}
		b, err := f.bounds(ctx, p)
		if err != nil {
			f.fail(p, err)
			continue
		}
		p.bounds = b
		// An offset that seems out of bounds is read too: only the read can tell.
		if p.replica == 0 && p.next != b.Tail && !f.held(p) {
			behind = append(behind, p)
		}
	}
	if f.rack != "" && f.rack != f.h.zone {
		f.redirect(ctx)
	}
	f.behind = len(behind) > 0
	if f.behind {
		f.read(ctx, behind)
	}
}

func (f *fetching) filled() bool { return f.bytes > 0 && f.room <= 0 }

func (f *fetching) exhausted() bool { return f.filled() || f.lacks > 0 }

// fail keeps the error back if the partition has records: the next request meets it again.
func (f *fetching) fail(p *fetchPart, err error) {
	p.full = true
	f.urgent = true
	if len(p.data) == 0 {
		p.err = err
	}
}

// drain adds the batches of a partition. Only the first of them may have to be fetched.
func (f *fetching) drain(ctx context.Context, p *fetchPart, from *partitionReader) {
	defer from.plan(ctx)
	for !p.full && !f.exhausted() {
		g, ok := from.peek(ctx)
		if from.err != nil {
			f.fail(p, from.err)
			return
		}
		f.reach(p, from.tail) // the log has reached p.next, whatever the bounds said
		if !ok {
			return
		}
		if err := f.add(ctx, p, g); err != nil {
			f.fail(p, err)
			return
		}
		from.advance(p.next)
		if p.next >= from.tail {
			return
		}
		if len(from.batches) > 0 {
			continue
		}
		// Do not read another chunk whose first batch will probably not fit.
		if min(p.room, f.room) < g.Batch.Len() {
			p.full = true
		}
		if !p.full && !from.plan(ctx) {
			return
		}
	}
	f.urgent = f.urgent || f.lacks == 0
}

// add converts as much of a range as the limits allow. Only the first record of a response may
// exceed them, so that a consumer always makes progress.
func (f *fetching) add(ctx context.Context, p *fetchPart, g records.Range) error {
	if g.Batch.Marker() || g.Batch.Count() == 0 {
		f.addMarker(p, g)
		return nil
	}
	g.HidesValues = !f.r.isMirror()
	if f.takesAsSent(p, g) {
		f.addAsSent(p, g.Batch)
		return nil
	}
	codec := g.Codec()
	if codec == records.Zstd && f.version < zstdVersion {
		codec = records.None
	}
	room := min(p.room, f.room)
	size := g.SizeHint(codec)
	first := f.bytes == 0
	// A batch is cut only if it would never fit, because the rest is then decoded again.
	partitionFull := size > room && len(p.data) > 0
	noRoomLeft := !first && room <= 0
	fitsNextFetch := !first && size > room && size <= p.room
	if partitionFull || noRoomLeft || fitsNextFetch {
		f.postpone(p, size)
		return nil
	}
	if !first {
		size = min(size, room)
	}
	if !f.reserve(2 * size) {
		return nil
	}
	p.grow(size, room)
	data, next, err := f.h.convert(ctx, p.data, p.log, g, codec, room)
	if err != nil {
		return p.explainValue(err)
	}
	added := len(data) - len(p.data)
	p.full = next < g.To || added > room
	if added > room && !first {
		return nil
	}
	if len(p.data) > 0 && added < size { // the buffer's unused end is counted with the first batch
		f.r.response.Give(2 * (size - added))
	}
	p.data = data
	f.count(p, added, next)
	return nil
}

// postpone leaves a batch of that size to the next request. If only the response's limit is in the
// way of a partition's first batch, no later partition adds records either.
func (f *fetching) postpone(p *fetchPart, size int) {
	p.full = true
	if len(p.data) == 0 && size <= p.room {
		f.room = 0
	}
}

// count charges the bytes that were added to p.data to both limits, and moves the partition on to next.
func (f *fetching) count(p *fetchPart, added int, next fragment.LSN) {
	p.next = next
	p.room -= added
	f.room -= added
	f.bytes += added
}

// reserve does not wait, because the caller holds a chunk that no budget counts. If the response is
// still empty, serve waits after it has given the chunk up.
func (f *fetching) reserve(n int) bool {
	switch {
	case f.bytes == 0 && f.r.response.Bytes() >= n, f.r.response.TryTake(n):
		return true
	case f.bytes == 0:
		f.lacks = n
	default:
		f.room = 0
	}
	return false
}

// convert appends a range as record batches, cut to room bytes if it has several records.
func (h *fetchHandler) convert(ctx context.Context, dst []byte, log fragment.LogID, g records.Range, codec records.Codec, room int) ([]byte, fragment.LSN, error) {
	if codec == records.None && g.Batch.Codec() == fragment.CodecNone {
		return g.Append(dst, codec, room)
	}
	key := convertedKey{log, g.From, g.To}
	shared := g.HidesValues && !g.Batch.Sparse()
	if b := h.converted.get(key); b != nil && shared && codec != records.None && len(b) <= room {
		return append(dst, b...), g.To, nil
	}
	var turn memlimit.LargeBatchTurn
	if err := turn.TakeFor(ctx, g.Batch); err != nil {
		return nil, 0, err
	}
	defer turn.Release()
	if err := h.coders.enter(ctx); err != nil {
		return nil, 0, err
	}
	defer h.coders.leave()
	if codec == records.None {
		return g.Append(dst, codec, room)
	}
	mayFitCompressed := g.Batch.Len() <= room || g.From == g.Batch.From() && g.Batch.Len()/2 <= room
	if mayFitCompressed && !memlimit.IsLargeBatch(g.Batch) {
		whole, next, err := g.Append(dst, codec, math.MaxInt)
		if err != nil {
			return nil, 0, err
		}
		if len(whole)-len(dst) <= room {
			if shared && next == g.To {
				h.converted.put(key, whole[len(dst):])
			}
			return whole, next, nil
		}
	}
	cut, next, err := g.Append(dst, codec, room)
	if err == nil && len(cut)-len(dst) > room { // compression has made it larger
		return g.Append(dst, records.None, room)
	}
	return cut, next, err
}

// fill adds the partitions that the client must hear of. In a session, those are the ones that have
// records, an error or a redirect, or whose bounds have changed.
func (f *fetching) fill(resp *kmsg.FetchResponse) {
	f.session.rotate()
	var last *fetchTopic
	count := 0
	for i := range f.session.parts {
		p := &f.session.parts[i]
		if len(p.data) > 0 {
			f.reach(p, 0)
		}
		b := p.bounds
		hasNews := p.err != nil || p.replica != 0 || len(p.data) > 0
		boundsKnown := b == p.sent && b.Tail != 0
		if p.forgotten || !hasNews && boundsKnown {
			continue
		}
		if p.topic != last {
			last = p.topic
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: p.topic.name, TopicID: p.topic.id})
		}
		rp := kmsg.NewFetchResponseTopicPartition()
		rp.Partition = p.partition
		rp.HighWatermark = -1
		rp.RecordBatches = []byte{} // some clients fail on null
		rp.ErrorCode = f.r.code(p.err)
		p.sent = topics.Bounds{}
		if p.err == nil {
			p.sent = b
			rp.HighWatermark = int64(b.Tail) - 1
			rp.LastStableOffset = int64(b.Tail-b.Unstable) - 1
			rp.LogStartOffset = int64(b.First) - 1
		}
		if p.replica != 0 {
			rp.PreferredReadReplica = p.replica
		}
		if len(p.data) > 0 {
			rp.RecordBatches = p.data
			f.r.buffers = append(f.r.buffers, p.data)
		}
		t := &resp.Topics[len(resp.Topics)-1]
		t.Partitions = append(t.Partitions, rp)
		p.data = nil
		count++
	}
	f.r.responseBytes = f.bytes + 64*count
}
