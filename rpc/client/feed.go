package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/uncleared"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// feed is one gRPC stream of a reader. A goroutine receives chunks and checks that they match the request. It is at
// most two chunks ahead of the reader: one ready, and one arriving.
type feed struct {
	node    *node
	conn    *conn
	used    credentials
	cancel  context.CancelFunc
	unwatch func()
	in      grpc.ServerStreamingClient[logv1.ReadResponse]
	frame   rpc.ReadFrame

	r      api.ReadRequest // Limit is what is left of it
	start  fragment.LSN
	writer string       // where the node gets the entries from; empty: it has them itself
	next   fragment.LSN // what must come next

	incarnation uint64 // of the cluster
	history     string // the mark of start
	sick        bool   // the node said so at the start
	oldNode     bool   // it knows neither Backward nor LastOmitsChunks

	items chan item       // closed at the end
	done  <-chan struct{} // closed when the reader no longer takes items
}

// item is a chunk or an error. The error is a data loss or, in the last item, the reason why the stream ended.
type item struct {
	chunk   api.Chunk
	history string // the mark of the chunk's end
	err     error
	last    bool
}

// openFeed opens a feed at a node, as long as ctx allows.
func openFeed(ctx context.Context, n *node, r api.ReadRequest) (*feed, error) {
	c, err := n.acquire()
	if err != nil {
		return nil, err
	}
	p := n.pool
	used := n.credentials(c)
	life, cancel := context.WithCancel(p.outgoing(p.ctx, newRequest(), used.token))
	f := &feed{node: n, conn: c, used: used, cancel: cancel, r: r, items: make(chan item, 1), done: life.Done()}
	stop := context.AfterFunc(ctx, cancel)
	watched, unwatch := n.silence.watchRead(life)
	f.unwatch = unwatch
	n.silence.expect()
	err = f.open(watched)
	n.silence.settle()
	if !stop() && err == nil {
		err = ctx.Err()
	}
	n.noteOutcome(ctx, true, err)
	if err = p.foreign(n, p.callError(ctx, err, false)); err == nil {
		err = p.start(f.run)
	}
	if err != nil {
		f.end()
		return nil, used.renew(err)
	}
	return f, nil
}

// open sends the request, and learns where the feed starts.
func (f *feed) open(ctx context.Context) (err error) {
	if f.in, err = f.conn.log.Read(ctx, rpc.ReadTo(f.r)); err != nil {
		return err
	}
	if err := f.in.RecvMsg(&f.frame); err != nil {
		if errors.Is(err, io.EOF) {
			err = protocolErrorf("a read ends before it starts")
		}
		return err
	}
	start, ok := f.frame.Message.GetKind().(*logv1.ReadResponse_Start)
	if !ok {
		return protocolErrorf("a read does not begin with its start")
	}
	f.start = fragment.LSN(start.Start.GetPosition())
	f.next = f.start
	f.writer = start.Start.GetWriterAddr()
	f.incarnation = start.Start.GetIncarnation()
	f.history = start.Start.GetHistory()
	f.sick = start.Start.GetSick()
	f.oldNode = start.Start.Backward == nil
	if want := f.r.Value; f.start == 0 || f.r.From == api.FromLSN && uint64(f.start) != want {
		return protocolErrorf("a read starts at LSN %d", f.start)
	}
	return nil
}

// run receives until the stream ends or is cancelled.
func (f *feed) run() {
	defer close(f.items)
	defer f.end()
	for {
		x := f.receive()
		select {
		case f.items <- x:
		case <-f.done:
			f.discard(x)
			return
		}
		if x.last {
			return
		}
	}
}

// discard frees what has arrived for a reader that has left, from the item x on. gRPC reuses its buffers only
// once they are read.
func (f *feed) discard(x item) {
	select {
	case waiting := <-f.items:
		waiting.chunk.Buffer.Free()
	default:
	}
	x.chunk.Buffer.Free()
	for ended := x.last; !ended; {
		ended = f.in.RecvMsg(&f.frame) != nil
	}
}

// end frees what the feed holds.
func (f *feed) end() {
	f.cancel()
	f.unwatch()
	f.frame.Free()
	f.conn.release()
}

// receive receives the next item.
func (f *feed) receive() item {
	if err := f.in.RecvMsg(&f.frame); err != nil {
		return item{chunk: endOfRead(f.in, err), err: err, last: true}
	}
	f.node.silence.heard.Add(1)
	switch kind := f.frame.Message.GetKind().(type) {
	case *logv1.ReadResponse_Chunk:
		c, err := f.chunk(kind.Chunk)
		if err != nil {
			c.Batches = nil
			c.Buffer.Free()
		}
		return item{chunk: c, history: kind.Chunk.GetHistory(), err: err, last: err != nil}
	case *logv1.ReadResponse_Loss:
		loss, ok := errors.AsType[*api.DataLossError](rpc.FromError(kind.Loss))
		if !ok || loss.Log != f.r.Log || !f.continues(loss.From, loss.To) {
			return item{err: protocolErrorf("a loss that is none at LSN %d: %v", f.next, loss), last: true}
		}
		f.next = f.r.Past(loss.From, loss.To)
		return item{err: loss}
	}
	return item{err: protocolErrorf("bytes that belong to no chunk"), last: true}
}

// continues reports whether the LSNs [from, to) are what comes next.
func (f *feed) continues(from, to fragment.LSN) bool {
	if f.r.Backward {
		return 0 < from && from < to && to == f.next
	}
	return from == f.next && from < to
}

// endOfRead returns the empty chunk that says what has cut a read short, whose call has ended with err.
func endOfRead(call grpc.ClientStream, err error) api.Chunk {
	if !errors.Is(err, io.EOF) {
		return api.Chunk{}
	}
	trailer := call.Trailer()
	return api.Chunk{
		OpenTransaction: len(trailer.Get(rpc.MetadataOpenTransaction)) > 0,
		TailUnconfirmed: len(trailer.Get(logservice.TrailerTailUnconfirmed)) > 0,
	}
}

// chunk receives the batches of a chunk, into one piece of memory, and checks
// that they are what comes next.
func (f *feed) chunk(m *logv1.ReadChunk) (api.Chunk, error) {
	c := api.Chunk{
		From: fragment.LSN(m.GetFromLsn()), To: fragment.LSN(m.GetToLsn()), Tail: fragment.LSN(m.GetTailLsn()),
		Age:     time.Duration(min(m.GetAgeMicros(), math.MaxInt64/1000)) * time.Microsecond,
		Cleaned: rpc.CleanedFrom(m.GetCleaned()),
	}
	switch size := m.GetBytes(); {
	case !f.continues(c.From, c.To) || c.To > c.Tail:
		return c, protocolErrorf("LSNs [%d, %d) of a log with tail %d where %d comes next", c.From, c.To, c.Tail, f.next)
	case f.r.Backward && c.From < f.r.To, !f.r.Backward && f.r.To != 0 && c.To > f.r.To:
		return c, protocolErrorf("LSNs [%d, %d), beyond what was asked for", c.From, c.To)
	case size == 0, size > fragment.SparseBytesMax:
		return c, protocolErrorf("a chunk of %d bytes", size)
	}
	var b []byte
	size := int(m.GetBytes())
	if f.r.Memory.Frees() {
		c.Buffer = api.NewReadBufferWith(size, uncleared.Bytes)
		b = c.Buffer.Bytes()
	} else {
		b = uncleared.Bytes(size)
	}
	if err := f.fill(b); err != nil {
		return c, err
	}
	count, err := countBatches(b, c.From, c.To)
	if err != nil {
		return c, err
	}
	c.Batches = split(c.Buffer.Batches(count), b)
	if f.r.Limit != 0 {
		if c.Count() > f.r.Limit {
			return c, protocolErrorf("LSNs [%d, %d), beyond what was asked for", c.From, c.To)
		}
		f.r.Limit -= c.Count()
	}
	f.next = f.r.Past(c.From, c.To)
	return c, nil
}

// fill receives the next len(b) bytes.
func (f *feed) fill(b []byte) error {
	for len(b) > 0 {
		if err := f.in.RecvMsg(&f.frame); err != nil {
			if errors.Is(err, io.EOF) {
				err = protocolErrorf("a read ends in the middle of a chunk")
			}
			return err
		}
		f.node.silence.heard.Add(1)
		have := f.frame.DataBytes()
		if f.frame.Message != nil || have == 0 || have > len(b) {
			return protocolErrorf("%d bytes of a chunk where %d are left", have, len(b))
		}
		f.frame.Copy(b[:have])
		b = b[have:]
	}
	return nil
}

// countBatches counts the batches in b, which must cover LSNs of [from, to) in order. It does not check that they are
// intact or complete. The reader does that, because it can report what is lost.
func countBatches(b []byte, from, to fragment.LSN) (count int, err error) {
	for next := from; len(b) > 0; count++ {
		var x fragment.Batch
		if x, b, err = fragment.SplitBatch(b); err != nil {
			return 0, protocolErrorf("%v", err)
		}
		if x.From() == 0 || x.From() < next && count > 0 || x.To() <= next || x.From() >= to || x.To() < x.From() {
			return 0, protocolErrorf("a batch of LSNs [%d, %d) where those from %d to %d should come", x.From(), x.To(), next, to)
		}
		next = x.To()
	}
	return count, nil
}

// split appends the batches in b to all.
func split(all []fragment.Batch, b []byte) []fragment.Batch {
	for len(b) > 0 {
		var x fragment.Batch
		x, b, _ = fragment.SplitBatch(b) // countBatches has checked the framing
		all = append(all, x)
	}
	return all
}

// close ends the feed; it is freed soon.
func (f *feed) close() { f.cancel() }

// protocolError means that a node violates the protocol.
type protocolError struct{ what string }

func (e *protocolError) Error() string { return "the node answers nonsense: " + e.what }

func protocolErrorf(format string, args ...any) error {
	return &protocolError{fmt.Sprintf(format, args...)}
}
