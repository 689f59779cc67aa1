package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/rpc"
	peerv1 "github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// Stream makes a request of the HTTP API at a node. It uses
// the connections of feeds, so that large and waiting requests delay no renewal of a lease.
// Errors: those of wal/api, *BrokenError.
func (c *Client) Stream(ctx context.Context, to health.Callee, r streams.Request) (_ streams.Result, err error) {
	if parent := tracing.From(ctx); parent != nil && r.Post != nil {
		span := parent.Child(tracing.Forward)
		defer func() { span.End(err) }()
		ctx = metadata.AppendToOutgoingContext(ctx, tracing.Header, span.Traceparent())
	}
	q := &peerv1.StreamRequest{LogId: uint64(r.Log), Renew: r.Renew, WaitMicros: r.Wait.Microseconds(), TailLsn: uint64(r.Tail)}
	if p := r.Post; p != nil {
		q.Post = &peerv1.StreamPost{
			Messages: p.Messages, Close: p.Close, Seq: []byte(p.Seq), Producer: []byte(p.Producer),
			Epoch: p.Epoch, Sequence: p.Sequence, IfTailLsn: uint64(p.IfTail), Generation: uint64(p.Generation),
		}
		for i, headers := range p.Headers {
			for _, h := range headers {
				q.Post.Headers = append(q.Post.Headers, &peerv1.StreamHeader{Message: uint32(i), Key: []byte(h.Key), Value: h.Value})
			}
		}
	}
	rest, err := proto.Marshal(q)
	if err != nil {
		return streams.Result{}, err
	}
	x, _, err := c.acquire(to, true)
	if err != nil {
		return streams.Result{}, &BrokenError{Addr: to.Addr, Err: err}
	}
	defer c.release(x, false)
	calling, cancel := context.WithCancel(ctx)
	defer cancel()
	var call grpc.ClientStreamingClient[peerv1.DoRequest, peerv1.DoResponse]
	if calling, err = c.outgoing(calling); err == nil {
		call, err = peerv1.NewStreamServiceClient(x).Do(calling)
	}
	if err != nil {
		return streams.Result{}, c.broken(ctx, to.Addr, false, err)
	}
	for len(rest) > 0 {
		n := min(len(rest), rpc.AppendFrameBytes)
		if call.Send(&peerv1.DoRequest{Part: rest[:n], Last: n == len(rest)}) != nil {
			break // CloseAndRecv says why
		}
		rest = rest[n:]
	}
	a, err := call.CloseAndRecv()
	if err != nil {
		if said := fromStatus(err); said != nil {
			return streams.Result{}, said
		}
		return streams.Result{}, c.broken(ctx, to.Addr, true, err)
	}
	history, _ := api.ParseHistory(a.GetHistory()) // a node sends no malformed one, and the post is stored
	return streams.Result{
		Verdict: streams.Verdict(a.GetVerdict()), Tail: fragment.LSN(a.GetTailLsn()), Closed: a.GetClosed(),
		Epoch: a.GetEpoch(), Next: a.GetNext(), Expires: fragment.Micros(a.GetExpiresMicros()), Unstable: fragment.LSN(a.GetUnstable()), Skips: a.GetSkips(),
		Time: fragment.Micros(a.GetTimeMicros()), Durability: api.Durability(a.GetDurability()), Partitions: int(a.GetPartitions()),
		History: history,
	}, nil
}

// RegisterStreams returns a function that registers wpd.peer.v1.StreamService.
func RegisterStreams(cluster string, w streams.Writer, t *tracing.Tracer) func(grpc.ServiceRegistrar) {
	return func(r grpc.ServiceRegistrar) {
		peerv1.RegisterStreamServiceServer(r, &streamService{peers: service{cluster: cluster}, writer: w, tracer: t})
	}
}

type streamService struct {
	peerv1.UnimplementedStreamServiceServer
	peers  service // checks the caller
	writer streams.Writer
	tracer *tracing.Tracer // nil: off
}

// streamRequestBytesMax is above any request of the HTTP API, and fits into one fragment.
const streamRequestBytesMax = 14 << 20

func (s *streamService) Do(call grpc.ClientStreamingServer[peerv1.DoRequest, peerv1.DoResponse]) error {
	ctx := call.Context()
	if err := s.peers.admit(ctx); err != nil {
		return err
	}
	var encoded []byte
	for last := false; !last; {
		m, err := call.Recv()
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("%w: the request ends before its last part", api.ErrInvalid)
		} else if err != nil {
			return err
		}
		if encoded, last = append(encoded, m.GetPart()...), m.GetLast(); len(encoded) > streamRequestBytesMax {
			return &api.LimitError{What: "request bytes", Limit: streamRequestBytesMax, Value: uint64(len(encoded))}
		}
	}
	var q peerv1.StreamRequest
	if err := proto.Unmarshal(encoded, &q); err != nil {
		return fmt.Errorf("%w: %w", api.ErrInvalid, err)
	}
	r := streams.Request{
		Log: fragment.LogID(q.GetLogId()), Renew: q.GetRenew(), Wait: time.Duration(q.GetWaitMicros()) * time.Microsecond, Tail: fragment.LSN(q.GetTailLsn()),
	}
	if p := q.GetPost(); p != nil {
		r.Post = &streams.Post{
			Messages: p.GetMessages(), Close: p.GetClose(), Seq: string(p.GetSeq()), Producer: string(p.GetProducer()),
			Epoch: p.GetEpoch(), Sequence: p.GetSequence(), IfTail: fragment.LSN(p.GetIfTailLsn()), Generation: fragment.Generation(p.GetGeneration()),
		}
		for _, h := range p.GetHeaders() {
			i := uint(h.GetMessage())
			if i >= uint(len(p.GetMessages())) {
				return fmt.Errorf("%w: a header belongs to message %d of %d", api.ErrInvalid, i, len(p.GetMessages()))
			}
			if r.Post.Headers == nil {
				r.Post.Headers = make([][]fragment.Header, len(p.GetMessages()))
			}
			r.Post.Headers[i] = append(r.Post.Headers[i], fragment.Header{Key: string(h.GetKey()), Value: h.GetValue()})
		}
	}
	var span *tracing.Span
	if s.tracer != nil && r.Post != nil {
		span = s.tracer.Receive(tracing.Parse(metadata.ValueFromIncomingContext(ctx, tracing.Header)...), "StreamService", time.Now())
	}
	a, err := s.writer.Do(span.Into(rpc.WithForwarded(ctx)), r)
	span.End(err)
	if err != nil {
		return err
	}
	return call.SendAndClose(&peerv1.DoResponse{
		Verdict: uint32(a.Verdict), TailLsn: uint64(a.Tail), Closed: a.Closed, Epoch: a.Epoch, Next: a.Next, ExpiresMicros: int64(a.Expires),
		Unstable: uint64(a.Unstable), Skips: a.Skips, TimeMicros: int64(a.Time), Durability: uint32(a.Durability), Partitions: uint32(a.Partitions),
		History: a.History.String(),
	})
}
