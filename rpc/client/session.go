package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// openWait is how long queued batches wait for a stream to open. After that they fail, and their callers decide
	// whether to retry.
	openWait = time.Second
	// partHeadMax is an upper bound of a part's header.
	partHeadMax = 104
	// partBytesMin is the least space left in a message for which a new part is started.
	partBytesMin = 4 << 10
)

// session is one stream of batches, from its opening to its end. One goroutine
// sends; another one receives, and calls back.
type session struct {
	*appends
	request string // id of the stream
	opened  bool   // the stream was opened
	refused bool   // the node refused the stream with a reason, and accepted no batch
	debug   bool
	used    credentials // zero before it has a connection

	number uint64 // of the last batch; owned by the sender
	half   *batch // the partly sent batch; owned by the sender

	mu       sync.Mutex // guards what follows
	flight   map[uint64]*batch
	answered bool // at least one batch was answered
}

// run opens the stream and carries batches until it breaks or ctx ends, and returns the reason. By then every batch
// that the stream took has been answered.
func (s *session) run(ctx context.Context) error {
	p := s.node.pool
	defer s.end(nil)
	if err := s.node.greetQuickly(ctx); err != nil {
		if errors.Is(err, api.ErrNotAllowed) {
			s.refused, err = p.forbidden(ctx, err)
		} else if errors.Is(context.Cause(ctx), errStuck) {
			err = errStuck
		}
		return err
	}
	c, err := s.node.acquire()
	if err != nil {
		return err
	}
	defer c.release()
	life := ctx
	s.used = s.node.credentials(c)
	ctx, cancel := context.WithCancel(p.outgoing(ctx, s.request, s.used.token))
	defer cancel()
	stream, err := s.open(ctx, c, cancel)
	if err != nil {
		p.lost(s.node)
		return s.foreign(err)
	}
	s.opened = true
	log := p.cfg.Logger
	s.debug = log.Enabled(ctx, slog.LevelDebug)
	log.Debug("append stream opened", "request", s.request, "addr", s.node.addr)
	received := make(chan error, 1)
	go func() {
		received <- s.receive(stream)
		cancel()
	}()
	err = s.send(ctx, stream)
	cancel()
	if why := <-received; err == nil || errors.Is(err, io.EOF) {
		err = why // the sender saw only that the stream ended
	}
	if why := context.Cause(life); errors.Is(why, errStuck) {
		err = why
	}
	err = s.foreign(err)
	n := s.abandon(err)
	if p.ctx.Err() == nil {
		level := slog.LevelWarn
		if n == 0 && status.Code(err) == codes.Unavailable {
			level = slog.LevelInfo // normal for an idle stream when its node stops
		}
		log.Log(ctx, level, "append stream broke", "request", s.request, "addr", s.node.addr, "unanswered", n, "err", err)
	}
	return err
}

// open opens the stream. The connection is there, but may just have broken.
func (s *session) open(ctx context.Context, c *conn, cancel func()) (grpc.ClientStream, error) {
	patience := time.AfterFunc(openWait, cancel)
	stream, err := c.log.Append(ctx, grpc.MaxRetryRPCBufferSize(0))
	if err == nil {
		// Send an empty frame to commit the stream. Until something is sent, gRPC silently restarts a stream whose
		// connection breaks, and waits for a new connection without limit.
		err = stream.SendMsg(&rpc.AppendFrame{})
	}
	if errors.Is(err, io.EOF) {
		err = stream.RecvMsg(&logv1.AppendResponse{}) // this returns the reason
	}
	if !patience.Stop() {
		err = s.node.unreached(context.Background(), errors.New("no answer"))
	}
	return stream, err
}

// send sends the queued batches until the stream ends.
func (s *session) send(ctx context.Context, stream grpc.ClientStream) error {
	for {
		if f := s.next(); f != nil {
			if err := stream.SendMsg(f); err != nil {
				return err
			}
			continue
		}
		select {
		case <-s.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

// next builds a message from the queued batches of any logs, up to the size limit. It returns nil if none is queued.
func (s *session) next() *rpc.AppendFrame {
	var f rpc.AppendFrame
	told := false
	for {
		left := rpc.AppendFrameBytes - partHeadMax - f.Len()
		if left < partBytesMin {
			return &f
		}
		b := s.half
		if b == nil {
			if b = s.pop(); b == nil {
				break
			}
			s.begin(b)
		}
		data, head := b.Batch.Bytes()[b.sent:], rpc.AppendHead{}
		if b.sent == 0 {
			head = rpc.AppendHead{Request: b.number, Log: b.Log, IfTail: b.IfTail, BatchBytes: len(data)}
			if b.span != nil {
				head.SetTrace(b.span.Context())
			}
			if !told {
				head.ReadyBytes, told = s.readyBytes(b), true
			}
		}
		n := min(len(data), left)
		f.Add(head, data[:n])
		b.sent += n
		b.handed = n == len(data)
		if s.half = b; b.handed {
			s.half = nil
		}
	}
	if f.Len() == 0 {
		return nil
	}
	return &f
}

// begin gives a batch its number; an answer may come from now on.
func (s *session) begin(b *batch) {
	s.number++
	b.number = s.number
	if s.debug {
		s.node.pool.cfg.Logger.Debug("append", "request", s.name(b), "log", b.Log, "producer", b.Batch.Producer(),
			"sequence", b.Batch.FirstSeq(), "entries", b.Batch.Count(), "bytes", b.Batch.Len())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flight[b.number] = b
}

// name identifies a batch in log messages, both here and at the node.
func (s *session) name(b *batch) string { return fmt.Sprintf("%s/%d", s.request, b.number) }

// receive answers batches until the stream is over, and says why.
func (s *session) receive(stream grpc.ClientStream) error {
	var m logv1.AppendResponse
	for {
		if err := stream.RecvMsg(&m); err != nil {
			return err
		}
		s.node.silence.heard.Add(1)
		s.node.pool.routes.hinted(s.node, m.GetHints())
		for _, r := range m.GetResults() {
			if err := s.result(r); err != nil {
				return err
			}
		}
	}
}

// result delivers the outcome of a batch. An error means that the node violated the protocol.
func (s *session) result(r *logv1.AppendResult) error {
	s.mu.Lock()
	b := s.flight[r.GetRequest()]
	s.mu.Unlock()
	if b == nil {
		return protocolErrorf("a result for request %d, which is not open", r.GetRequest())
	}
	ack := api.Ack{From: fragment.LSN(r.GetFromLsn()), To: fragment.LSN(r.GetToLsn()), Time: fragment.Micros(r.GetTimeMicros())}
	ack.Durability, ack.Incarnation = api.Durability(r.GetDurability()), r.GetIncarnation()
	err := rpc.FromError(r.GetError())
	if n := b.Batch.To() - b.Batch.From(); err == nil && (ack.From == 0 || ack.To != ack.From+n || ack.To < ack.From) {
		return protocolErrorf("LSNs [%d, %d) for %d entries", ack.From, ack.To, n)
	}
	if s.debug {
		s.node.pool.cfg.Logger.Debug("append answered", "request", s.name(b), "from", ack.From, "to", ack.To, "err", err)
	}
	s.mu.Lock()
	delete(s.flight, b.number)
	s.answered = true
	s.mu.Unlock()
	if err != nil {
		ack = api.Ack{}
	}
	s.node.noteResponse(err)
	s.answer(b, ack, s.used.renew(err))
	return nil
}

// abandon fails the stream's unanswered batches in order, and returns their number. The stream's goroutines must have
// ended.
func (s *session) abandon(err error) int {
	numbers := slices.Sorted(maps.Keys(s.flight))
	for _, n := range numbers {
		b := s.flight[n]
		s.answer(b, api.Ack{}, s.outcome(err, b))
	}
	return len(numbers)
}

// outcome returns the error for a batch that is unanswered because the stream broke with err. A nil b stands for the
// batches that are still queued.
func (s *session) outcome(err error, b *batch) error {
	p := s.node.pool
	handed := b != nil && b.handed // gRPC had all of it
	text := err.Error()
	if st, ok := status.FromError(err); ok {
		text = st.Message()
	}
	switch why := rpc.FromStatus(err, false); {
	case s.refused:
		return err
	case errors.Is(why, api.ErrNotAllowed):
		return s.used.renew(why) // a node answers every batch that it took before it ends a stream for this reason
	case p.ctx.Err() != nil && !handed:
		return api.ErrClosed
	case p.ctx.Err() != nil:
		return fmt.Errorf("%w: the client was closed before there was an answer", api.ErrUncertain)
	case handed:
		return fmt.Errorf("%w: the connection broke: %s (request %s)", api.ErrUncertain, text, s.name(b))
	case !s.opened && (errors.Is(err, api.ErrUnavailable) || isWrongCluster(err)):
		return err
	}
	return fmt.Errorf("%w: not sent, the connection broke: %s", api.ErrUnavailable, text)
}

// foreign is pool.foreign for the error that broke the stream.
func (s *session) foreign(err error) error {
	why := rpc.FromStatus(err, false)
	if !isWrongCluster(why) && !rpc.IsWrongNode(err) {
		return err
	}
	s.refused = !s.answered
	return s.node.pool.foreign(s.node, why)
}

func isWrongCluster(err error) bool {
	return errs.Has[*api.WrongClusterError](err)
}
