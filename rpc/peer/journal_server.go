package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	peerv1 "github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// queuedFrames bounds the messages that wait for a sync to end, and so those of one group.
	queuedFrames = 256
	// groupBytes is the size at which a group takes no further message.
	groupBytes = 2 << 20
	// queuedLargeFrames bounds the waiting messages of more than smallFrameBytes.
	queuedLargeFrames = groupBytes / journalFrameBytes
	smallFrameBytes   = 16 << 10
	// fenceProgressEvery is well below journal.FenceStall.
	fenceProgressEvery = time.Second
)

// RegisterJournals returns a function that registers wpd.peer.v1.JournalService for the node with an identity. local
// returns its journals, and may wait until they are open.
func RegisterJournals(cluster, identity string, local func(context.Context) (journal.Member, error)) func(grpc.ServiceRegistrar) {
	return func(r grpc.ServiceRegistrar) {
		peerv1.RegisterJournalServiceServer(r, &journalService{peers: service{cluster: cluster}, identity: identity, local: local})
	}
}

type journalService struct {
	peerv1.UnimplementedJournalServiceServer
	peers    service // checks the caller
	identity string
	local    func(context.Context) (journal.Member, error)
}

func (s *journalService) enter(ctx context.Context, name *peerv1.JournalName) (journal.Member, error) {
	if err := s.peers.admit(ctx); err != nil {
		return nil, err
	}
	if name.GetMember() != s.identity {
		// An answer would pass this node's empty disk off as the other node's journal.
		return nil, fmt.Errorf("%w: the journal is on node %.255q, but node %q has its address now", api.ErrUnavailable, name.GetMember(), s.identity)
	}
	return s.local(ctx)
}

type replicateServer = grpc.BidiStreamingServer[peerv1.ReplicateRequest, peerv1.ReplicateResponse]

// Replicate receives on this goroutine and writes on another, so that the next group gathers
// during a sync.
func (s *journalService) Replicate(stream replicateServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	local, err := s.enter(ctx, first.GetJournal())
	if err != nil {
		return err
	}
	src := &streamSource{stream: stream, frames: make(chan queuedFrame, queuedFrames), large: make(chan struct{}, queuedLargeFrames)}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		err := local.Replicate(ctx, fragment.Epoch(first.GetJournal().GetChainEpoch()), src)
		if ctx.Err() == nil {
			_ = stream.Send(refusal(err)) // if the stream is broken, receiving fails too
		}
		cancel()
	}()
	err = src.receive(ctx)
	cancel()
	<-stopped
	close(src.frames)
	for f := range src.frames {
		f.Free()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func refusal(err error) *peerv1.ReplicateResponse {
	a := &peerv1.ReplicateResponse{Refusal: peerv1.JournalRefusal_JOURNAL_REFUSAL_OTHER, Message: strings.ToValidUTF8(err.Error(), "\uFFFD")}
	for code, kind := range refusals {
		if errors.Is(err, kind) {
			a.Refusal = code
		}
	}
	return a
}

// streamSource is the writer at the other end of a stream.
type streamSource struct {
	stream replicateServer
	frames chan queuedFrame
	large  chan struct{} // has an element for each large frame in frames

	// Used by Next only.
	buf   []byte
	rest  []byte // the start of a record, at the end of buf
	batch journal.Batch
}

type queuedFrame struct {
	*rpc.JournalFrame
	large bool
}

// receive queues messages until the stream fails. It returns nil if ctx ends first.
func (x *streamSource) receive(ctx context.Context) error {
	for ctx.Err() == nil {
		f := queuedFrame{JournalFrame: new(rpc.JournalFrame)}
		if err := x.stream.RecvMsg(f.JournalFrame); err != nil {
			return err
		}
		if f.large = f.Len() > smallFrameBytes; f.large && !put(ctx, x.large, struct{}{}) || !put(ctx, x.frames, f) {
			f.Free()
		}
	}
	return nil
}

func put[T any](ctx context.Context, c chan<- T, v T) bool {
	select {
	case c <- v:
		return true
	case <-ctx.Done():
		return false
	}
}

// Ack implements journal.Source.
func (x *streamSource) Ack(seq uint64) error {
	return x.stream.Send(&peerv1.ReplicateResponse{Held: seq})
}

// Next implements journal.Source. It joins the messages that have arrived into one batch.
func (x *streamSource) Next(ctx context.Context) (_ journal.Batch, err error) {
	b, uploaded := &x.batch, x.batch.Uploaded
	x.buf = append(x.buf[:0], x.rest...)
	for {
		select {
		case f := <-x.frames:
			x.take(f)
		case <-ctx.Done():
			return journal.Batch{}, context.Cause(ctx)
		}
		for len(x.frames) > 0 && len(x.buf) < groupBytes {
			x.take(<-x.frames)
		}
		b.Records, x.rest, err = journal.ParseRecords(b.Records[:0], x.buf)
		if err != nil || len(b.Records) > 0 || b.Uploaded > uploaded {
			return *b, err
		}
	}
}

func (x *streamSource) take(f queuedFrame) {
	x.batch.Uploaded, x.batch.First = f.Uploaded, f.First
	x.buf = f.Take(x.buf)
	if f.large {
		<-x.large
	}
}

func (s *journalService) Fence(q *peerv1.FenceRequest, stream grpc.ServerStreamingServer[peerv1.FenceResponse]) error {
	local, err := s.enter(stream.Context(), q.GetJournal())
	if err != nil {
		return err
	}
	// Reading a large journal takes long. Empty responses tell the sealer that it goes on.
	told := time.Now()
	progress := func() {
		if time.Since(told) >= fenceProgressEvery {
			told = time.Now()
			_ = stream.Send(&peerv1.FenceResponse{}) // if the stream is broken, the next send fails too
		}
	}
	held, err := local.Fence(stream.Context(), fragment.Epoch(q.GetJournal().GetChainEpoch()), progress)
	if err != nil {
		return fmt.Errorf("%w: %w", api.ErrUnavailable, err)
	}
	var message []byte
	err = splitRecords(held.Records, func(piece []byte) { message = append(message, piece...) }, func() error {
		full := message
		message = nil
		return stream.Send(&peerv1.FenceResponse{Records: full})
	})
	if err != nil {
		return err
	}
	return stream.Send(&peerv1.FenceResponse{Summary: &peerv1.JournalSummary{
		Intact: held.Intact, Damage: strings.ToValidUTF8(held.Damage, "\uFFFD"), Uploaded: held.Uploaded, Last: held.Last,
	}})
}
