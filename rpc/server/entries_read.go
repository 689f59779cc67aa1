package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// entryReading is one ReadEntries stream. Like a Read stream, it sends copies, and gives up
// what it has fetched while the client does not read.
type entryReading struct {
	s      *Server
	r      api.ReadRequest // as the source is opened
	stream logv1.EntryService_ReadEntriesServer
	since  fragment.Micros // a read from a future time starts at the tail, and skips what is earlier
	at     fragment.LSN    // of the next entry
	left   uint64          // entries until the limit

	src     api.Stream       // nil: to be opened again
	chunk   api.Chunk        // with the batches that are not opened yet
	entries fragment.Entries // of the open batch; it stands at "at"
	end     fragment.LSN     // of the open batch; none is open if at >= end
	time    fragment.Micros  // of the open batch
}

func (x *entryService) ReadEntries(m *logv1.ReadEntriesRequest, stream logv1.EntryService_ReadEntriesServer) error {
	s := x.s
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	defer context.AfterFunc(s.drained, func() { cancel(fmt.Errorf("this node is about to stop: %w", api.ErrClosed)) })()
	r, err := rpc.ReadFrom(&logv1.ReadRequest{
		From: m.GetFrom(), Value: m.GetValue(), TimeMicros: m.GetTimeMicros(), ToLsn: m.GetToLsn(), UntilMicros: m.GetUntilMicros(),
		Follow: m.GetFollow(), Level: m.GetLevel(),
	})
	if err != nil {
		return err
	}
	if r.From != api.FromLSN && r.From != api.FromLast && r.Value != 0 || r.From != api.FromTime && r.Time != 0 {
		return fmt.Errorf("%w: value needs from READ_FROM_LSN or READ_FROM_LAST, and time_micros needs READ_FROM_TIME", api.ErrInvalid)
	}
	if r.Log, err = s.logOf(ctx, m); err != nil {
		return err
	}
	reading := &entryReading{s: s, r: r, stream: stream, since: r.Time, left: m.GetLimit()}
	if reading.left == 0 {
		reading.left = math.MaxUint64
	} else if r.From != api.FromTime { // the source would count skipped entries
		reading.r.Limit = reading.left
	}
	s.reads.Add(1)
	s.metrics.reads.Inc()
	defer s.reads.Add(-1)
	defer s.metrics.reads.Dec()
	defer reading.letGo()
	if err = reading.run(ctx); err == io.EOF {
		return nil
	}
	if cause := context.Cause(ctx); errors.Is(cause, api.ErrClosed) {
		return cause
	}
	return err
}

// run sends until the end, which is io.EOF, or an error.
func (x *entryReading) run(ctx context.Context) error {
	src, err := x.s.cfg.Logs.Read(ctx, x.r)
	if err != nil {
		return err
	}
	x.src, x.at = src, src.Position()
	err = x.send(&logv1.ReadEntriesResponse{NextLsn: uint64(x.at)}, 0)
	for err == nil {
		if err = x.fetch(ctx); err != nil {
			break
		}
		m := &logv1.ReadEntriesResponse{TailLsn: uint64(x.chunk.Tail)}
		size, lost := x.fill(m)
		if m.NextLsn = uint64(x.at); len(m.Entries) > 0 {
			err = x.send(m, size)
		}
		if err == nil {
			err = lost
		}
	}
	return err
}

// fetch makes sure that the chunk has the next entry.
func (x *entryReading) fetch(ctx context.Context) (err error) {
	switch {
	case x.left == 0:
		return io.EOF
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case x.at < x.chunk.To:
		return nil
	case x.src == nil:
		r := x.r
		r.From, r.Value, r.Time, r.Level, r.Limit = api.FromLSN, uint64(x.at), 0, api.Level{}, min(r.Limit, x.left)
		src, err := x.s.cfg.Logs.Read(ctx, r)
		if err != nil {
			return err
		}
		x.src = src
	}
	x.chunk = api.Chunk{} // do not keep it while waiting
	x.chunk, err = x.src.Next(ctx)
	return err
}

// fill adds entries of the chunk to m, and returns their size. The error is about what
// comes after them.
func (x *entryReading) fill(m *logv1.ReadEntriesResponse) (size int, err error) {
	for x.at < x.chunk.To && x.left > 0 {
		if x.at >= x.end {
			if err := x.openBatch(); err != nil {
				return size, err
			}
			continue
		}
		rest := x.entries
		e, ok := rest.Next()
		if !ok {
			return size, x.lost(x.end, rest.Err())
		}
		if size > 0 && size+len(e.Data) > rpc.ReadFrameBytes {
			break
		}
		entry := entryTo(e, x.at, x.time)
		m.Entries, size = append(m.Entries, entry), size+proto.Size(entry)
		x.entries, x.at, x.left = rest, x.at+1, x.left-1
	}
	if x.at >= x.end {
		x.entries = fragment.Entries{}
	}
	return size, nil
}

var errLeftOut = errors.New("the answer left it out")

// openBatch opens the chunk's next batch at the next entry, or skips it.
func (x *entryReading) openBatch() error {
	if len(x.chunk.Batches) == 0 {
		return x.lost(x.chunk.To, errLeftOut)
	}
	b := x.chunk.Batches[0]
	if b.From() > x.at {
		return x.lost(min(b.From(), x.chunk.To), errLeftOut)
	}
	x.chunk.Batches = x.chunk.Batches[1:]
	end := min(b.To(), x.chunk.To)
	err := b.Verify(x.r.Log)
	if end <= x.at || err == nil && b.Time() < x.since {
		x.at = max(x.at, end)
		return nil
	}
	if err == nil {
		x.entries, err = b.Entries()
	}
	for skip := b.From(); err == nil && skip < x.at; skip++ {
		if _, ok := x.entries.Next(); !ok {
			err = x.entries.Err()
		}
	}
	if err != nil {
		return x.lost(end, err)
	}
	x.end, x.time = end, b.Time()
	return nil
}

func (x *entryReading) lost(to fragment.LSN, err error) error {
	return &api.DataLossError{Log: x.r.Log, From: x.at, To: to, Err: err}
}

func entryTo(e fragment.Entry, lsn fragment.LSN, t fragment.Micros) *logv1.Entry {
	m := &logv1.Entry{Data: bytes.Clone(e.Data), Lsn: uint64(lsn), TimeMicros: int64(t)}
	for _, h := range e.Headers {
		header := &logv1.Header{Key: h.Key, Value: bytes.Clone(h.Value)}
		if !utf8.ValidString(h.Key) {
			header.Key, header.BinaryKey = "", []byte(h.Key)
		}
		m.Headers = append(m.Headers, header)
	}
	return m
}

var errSlowReader = &api.BusyError{What: "too many large entries wait for readers that do not read", RetryAfter: time.Second}

// send sends one message of about size bytes. If that stalls, the source is given up. A large
// message then counts against Limits.SlowBytes, and the call ends if that is used up.
func (x *entryReading) send(m *logv1.ReadEntriesResponse, size int) error {
	var held int64
	stalled := make(chan struct{})
	timer := time.AfterFunc(readStall, func() {
		defer close(stalled)
		x.s.metrics.stalledReads.Inc()
		x.letGo()
		switch cost := 2 * int64(size); { // the message and its encoding
		case size <= 2*rpc.ReadFrameBytes:
		case x.s.slow.TryAcquire(cost):
			held = cost
		default:
			callOf(x.stream.Context()).cancel(errSlowReader)
		}
	})
	err := x.stream.Send(m)
	if !timer.Stop() {
		<-stalled
		x.s.slow.Release(held)
	}
	return err
}

func (x *entryReading) letGo() {
	if x.src != nil {
		_ = x.src.Close() // it only frees
	}
	x.src, x.chunk, x.entries, x.end = nil, api.Chunk{}, fragment.Entries{}, 0
}
