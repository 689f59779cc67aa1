package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/txn"
)

// readStall is how long a reader may block one message before the server frees what it holds for that reader.
const readStall = time.Second

// reading is one Read stream. It sends only copies, so a stalled reader pins nothing else. When a reader stalls, the
// data fetched for it is freed, and is fetched again when it resumes.
type reading struct {
	s      *Server
	asked  *logv1.ReadRequest
	r      api.ReadRequest
	stream grpc.ServerStream
	ctx    context.Context // of the stream
	next   context.Context // for waiting for entries; ends with ctx, or when the server drains
	at     fragment.LSN    // of the entry that the next chunk begins with
	left   uint64          // entries until the limit; unlimited if r.Limit is 0

	toldEarlyEnd bool

	stall *time.Timer

	mu      sync.Mutex // guards the fields below, which the stall timer may free during a send
	sending bool
	src     api.Stream // nil: to be opened again
	rest    api.Chunk  // fetched from src, not sent yet
	now     outgoingChunk
	buffer  *api.ReadBuffer // of the last chunk of src; may be nil
}

func newReading(s *Server, asked *logv1.ReadRequest, r api.ReadRequest, stream grpc.ServerStream) *reading {
	r.Memory = &api.ReadMemory{BorrowChunks: true, FreesChunks: true, CopiedBytes: rpc.ReadFrameBytes}
	x := &reading{s: s, asked: asked, r: r, stream: stream, ctx: stream.Context(), left: r.Limit}
	x.stall = time.AfterFunc(time.Hour, x.stalled)
	x.stall.Stop()
	return x
}

// run sends what was asked for.
func (x *reading) run() error {
	x.s.reads.Add(1)
	x.s.metrics.reads.Inc()
	next, cancel := context.WithCancelCause(x.ctx)
	x.next = next
	undrain := context.AfterFunc(x.s.drained, func() { cancel(fmt.Errorf("this node is about to stop: %w", api.ErrClosed)) })
	defer x.s.logs.Withdrawal().LimitRead(next, health.ReadGrace, cancel)()
	defer func() {
		undrain()
		cancel(nil)
		x.stall.Stop()
		x.mu.Lock()
		x.buffer.Free()
		x.closeSource()
		x.now.end()
		x.mu.Unlock()
		x.s.reads.Add(-1)
		x.s.metrics.reads.Dec()
	}()
	err := x.all()
	if err == io.EOF {
		return nil
	}
	if cause := context.Cause(next); errors.Is(cause, api.ErrClosed) {
		return cause
	}
	return x.s.sendAway(err)
}

// sendAway sends the client of a call that has failed for now to another node, if this one cannot use the bucket.
func (s *Server) sendAway(err error) error {
	if leave := s.logs.Withdrawal().ReadFailure(); leave != nil && errors.Is(err, api.ErrUnavailable) {
		return leave
	}
	return err
}

// all sends until the end, which is io.EOF, or an error.
func (x *reading) all() error {
	src, err := x.s.logs.Read(x.next, x.r)
	if err != nil {
		return err
	}
	x.src, x.at = src, src.Position()
	start := &logv1.ReadStart{
		Position:    uint64(x.at),
		Incarnation: x.s.logs.Incarnation(),
		History:     x.s.logs.HistoryAt(x.r.Log, x.at).String(),
		WriterAddr:  logservice.ReadsAt(src),
		Sick:        x.s.logs.Withdrawal().ReadFailure() != nil,
		Backward:    new(x.r.Backward),
	}
	err = x.message(&logv1.ReadResponse{Kind: &logv1.ReadResponse_Start{Start: start}})
	for err == nil {
		err = x.chunk()
		if loss, ok := errors.AsType[*api.DataLossError](err); ok {
			x.at = x.r.Past(loss.From, loss.To)
			err = x.message(&logv1.ReadResponse{Kind: &logv1.ReadResponse_Loss{Loss: rpc.ToError(err)}})
		}
	}
	return err
}

// chunk sends the chunk that comes next.
func (x *reading) chunk() error {
	if err := x.fetch(); err != nil {
		return err
	}
	if err := x.checkDecodable(); err != nil {
		return err
	}
	x.mu.Lock()
	c := x.nextChunk()
	var whole *rpc.ReadFrame
	if x.now.bytes <= rpc.ReadFrameBytes { // see api.ReadMemory.CopiedBytes
		whole = x.nextFrame()
		x.now.end()
	}
	x.mu.Unlock()
	c.History = x.s.logs.HistoryAt(x.r.Log, x.at).String()
	if err := x.message(&logv1.ReadResponse{Kind: &logv1.ReadResponse_Chunk{Chunk: c}}); err != nil {
		return err
	}
	if whole != nil {
		return x.send(whole)
	}
	for {
		x.mu.Lock()
		if x.now.lost() {
			x.mu.Unlock()
			if err := x.fetchAgain(); err != nil {
				return err
			}
			continue
		}
		frame := x.nextFrame()
		if frame == nil {
			x.now.end()
			x.mu.Unlock()
			return nil
		}
		x.mu.Unlock()
		if err := x.send(frame); err != nil {
			return err
		}
	}
}

// checkDecodable refuses to send a kind of batch that the client has not announced, because it would report damage.
// The request itself cannot be refused: nodes of 0.8.0 announce nothing when they expect only ordinary batches.
func (x *reading) checkDecodable() error {
	for _, b := range x.rest.Batches {
		unknownSparse := b.Sparse() && !x.asked.GetSparse()
		unknownKafka := b.Codec() == fragment.CodecKafka && !x.asked.GetKafkaBatches()
		if unknownSparse || unknownKafka {
			return fmt.Errorf("%w: this client is too old to decode the batch at LSN %d: upgrade the client", api.ErrInvalid, b.From())
		}
	}
	return nil
}

// nextFrame copies the next bytes of the chunk. It returns nil at the chunk's end. mu is held.
func (x *reading) nextFrame() *rpc.ReadFrame {
	pieces := x.now.take(rpc.ReadFrameBytes)
	if len(pieces) == 0 {
		return nil
	}
	defer clear(pieces) // must not keep alive what the stall timer frees
	return rpc.NewReadData(pieces...)
}

// fetch fills x.rest. It reopens the source if a stall has closed it.
func (x *reading) fetch() error {
	if err := context.Cause(x.next); err != nil {
		return err
	}
	if len(x.rest.Batches) > 0 {
		return nil
	}
	if x.src == nil {
		if x.r.Limit != 0 && x.left == 0 {
			return io.EOF
		}
		if err := x.open(x.at, x.left); err != nil {
			return err
		}
	}
	x.buffer.Free()
	c, err := x.src.Next(x.next)
	x.buffer = c.Buffer
	x.rest, x.r.Level = c, txn.Resumed(x.r, c.Tail)
	if c.OpenTransaction && !x.toldEarlyEnd {
		reportEarlyEnd(x.stream, rpc.MetadataOpenTransaction)
	}
	if c.TailUnconfirmed && !x.toldEarlyEnd {
		reportEarlyEnd(x.stream, logservice.TrailerTailUnconfirmed)
	}
	x.toldEarlyEnd = x.toldEarlyEnd || c.OpenTransaction || c.TailUnconfirmed
	return err
}

// reportEarlyEnd uses a trailer, because clients refuse a message that they do not know.
func reportEarlyEnd(stream grpc.ServerStream, key string) {
	stream.SetTrailer(metadata.Pairs(key, "1"))
}

// open opens the source at an LSN. left is the number of entries until the limit.
func (x *reading) open(at fragment.LSN, left uint64) error {
	r := x.r
	r.From, r.Value = api.FromLSN, uint64(at)
	r.Time = 0
	r.Level = txn.Resumed(r, 0)
	if r.Limit != 0 {
		r.Limit = left
	}
	src, err := x.s.logs.Read(x.next, r)
	if err == nil {
		x.src = src
	}
	return err
}

// nextChunk takes the next chunk from the rest, and returns its head.
func (x *reading) nextChunk() *logv1.ReadChunk {
	cut := cutFirst
	if x.r.Backward {
		cut = cutLast
	}
	c, rest, bytes := cut(x.rest)
	x.rest = rest
	x.now.begin(c.Batches, c.From, c.To, bytes)
	x.at = x.r.Past(c.From, c.To)
	x.left -= x.now.count
	return &logv1.ReadChunk{
		FromLsn: uint64(c.From), ToLsn: uint64(c.To), TailLsn: uint64(c.Tail), AgeMicros: uint64(max(c.Age, 0).Microseconds()), Bytes: uint32(bytes),
		Cleaned: rpc.CleanedTo(c.Cleaned),
	}
}

// cutFirst splits off the first batches of a chunk that fit one chunk of the protocol, and returns their size.
func cutFirst(c api.Chunk) (first, rest api.Chunk, bytes int) {
	n := 0
	for _, b := range c.Batches {
		if n > 0 && (bytes+b.Len() > rpc.ReadChunkBytes || b.From() >= c.To) {
			break
		}
		n, bytes = n+1, bytes+b.Len()
	}
	first = c
	first.Batches = c.Batches[:n]
	first.To = min(c.To, c.Batches[n-1].To())
	if first.To < c.To {
		rest = api.Chunk{Batches: c.Batches[n:], From: first.To, To: c.To, Tail: c.Tail, Age: c.Age}
	}
	return first, rest, bytes
}

// cutLast is cutFirst for a backward read.
func cutLast(c api.Chunk) (last, rest api.Chunk, bytes int) {
	i := len(c.Batches)
	for _, b := range slices.Backward(c.Batches) {
		if bytes > 0 && (bytes+b.Len() > rpc.ReadChunkBytes || b.To() <= c.From) {
			break
		}
		i--
		bytes += b.Len()
	}
	last = c
	last.Batches = c.Batches[i:]
	last.From = max(c.From, c.Batches[i].From())
	if last.From > c.From {
		rest = api.Chunk{Batches: c.Batches[:i], From: c.From, To: last.From, Tail: c.Tail, Age: c.Age}
	}
	return last, rest, bytes
}

// openAgain opens the source at the chunk that is being sent. For a backward read, it has only that chunk.
func (x *reading) openAgain() error {
	now := &x.now
	if !x.r.Backward {
		return x.open(now.from, x.left+now.count)
	}
	src, err := x.s.logs.Read(x.next, api.ReadRequest{
		Log: x.r.Log, From: api.FromLSN, Value: uint64(now.from), To: now.to, Uncommitted: x.r.Uncommitted,
		Level: api.Level{AtLeast: now.to - 1},
	})
	if err == nil {
		x.src = src
	}
	return err
}

// fetchAgain brings back the batches of the chunk that is being sent.
func (x *reading) fetchAgain() error {
	now := &x.now
	if err := x.openAgain(); err != nil {
		return err
	}
	c, err := x.src.Next(x.next)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.r.Backward {
		defer x.closeSource()
	}
	n, ok := 0, false
	if err == nil {
		n, ok = now.bringBack(c.Batches)
	}
	if _, lost := errors.AsType[*api.DataLossError](err); lost || err == io.EOF || err == nil && !ok {
		// The client resumes the read, and then gets the actual error.
		return fmt.Errorf("%w: LSNs [%d, %d) of log %d can't be read again: %v", api.ErrUnavailable, now.from, now.to, x.r.Log, err)
	}
	if err != nil {
		return err
	}
	if c.To > now.to {
		x.rest = api.Chunk{Batches: c.Batches[n:], From: now.to, To: c.To, Tail: c.Tail, Age: c.Age}
	}
	return nil
}

func (x *reading) message(m *logv1.ReadResponse) error { return x.send(&rpc.ReadFrame{Message: m}) }

// send sends one message. If that takes too long, stalled is called meanwhile.
func (x *reading) send(f *rpc.ReadFrame) error {
	x.setSending(true)
	x.stall.Reset(readStall)
	err := x.stream.SendMsg(f)
	x.stall.Stop()
	x.setSending(false)
	return err
}

func (x *reading) setSending(is bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.sending = is
}

// stalled frees what is held for a reader that has stopped reading.
func (x *reading) stalled() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.sending {
		return
	}
	x.s.metrics.stalledReads.Inc()
	x.closeSource()
	x.now.giveUp(x.s.slow)
}

// closeSource closes the source and drops its unsent batches. mu is held.
func (x *reading) closeSource() {
	if x.src != nil {
		_ = x.src.Close() // it only frees memory
	}
	x.src, x.rest = nil, api.Chunk{}
	x.buffer = nil // not freed, because outgoingChunk.giveUp may still copy from it
}
