package peer

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc"
	peerv1 "github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

// Handlers serves the calls of other nodes. Its methods may be called concurrently, and each ends when its ctx does.
// Errors are *Error or those of wal/api; for any other, the caller learns only that the call failed. Sender returns the
// calling node.
type Handlers interface {
	Propose(context.Context, *peerv1.ProposeRequest) (*peerv1.ProposeResponse, error)
	Confirm(context.Context, *peerv1.ConfirmRequest) (*peerv1.ConfirmResponse, error)
	Renew(context.Context, *peerv1.RenewRequest) (*peerv1.RenewResponse, error)
	Place(context.Context, *peerv1.PlaceRequest) (*peerv1.PlaceResponse, error)
	Join(context.Context, *peerv1.JoinRequest) (*peerv1.JoinResponse, error)
	Release(context.Context, *peerv1.ReleaseRequest) (*peerv1.ReleaseResponse, error)
	Take(context.Context, *peerv1.TakeRequest) (*peerv1.TakeResponse, error)
	Tail(context.Context, *peerv1.TailRequest) (*peerv1.TailResponse, error)
	// Follow sends the messages of a feed, each at most rpc.FeedBytesMax, until
	// it ends. send waits for a caller that is slow; its error ends the feed.
	// A message must not change once it was sent.
	Follow(ctx context.Context, r *peerv1.FollowRequest, send func(message []byte) error) error
	// Subscribe chooses the logs whose slices the caller's feed carries.
	Subscribe(context.Context, *peerv1.SubscribeRequest) (*peerv1.SubscribeResponse, error)
	UploadChain(context.Context, *peerv1.UploadChainRequest) (*peerv1.UploadChainResponse, error)
	PauseWrites(context.Context, *peerv1.PauseWritesRequest) (*peerv1.PauseWritesResponse, error)
	CarryPositions(context.Context, *peerv1.CarryPositionsRequest) (*peerv1.CarryPositionsResponse, error)
	Probe(context.Context, health.ProbeRequest) health.Finding
}

// Register returns a function that registers the services of wpd.peer.v1 that h implements; see server.Config.
func Register(cluster string, h Handlers) func(grpc.ServiceRegistrar) {
	return func(r grpc.ServiceRegistrar) {
		s := &service{cluster: cluster, h: h}
		peerv1.RegisterPeerServiceServer(r, s)
		peerv1.RegisterFeedServiceServer(r, s)
		peerv1.RegisterUploadServiceServer(r, s)
		peerv1.RegisterPauseServiceServer(r, s)
		peerv1.RegisterPositionServiceServer(r, s)
		peerv1.RegisterProbeServiceServer(r, s)
	}
}

// Sender is the identity of the node that makes a call.
func Sender(ctx context.Context) string { return onlyValue(ctx, rpc.MetadataNode) }

// onlyValue returns a value of the call's metadata, or "" unless there is exactly one.
func onlyValue(ctx context.Context, key string) string {
	values := metadata.ValueFromIncomingContext(ctx, key)
	if len(values) != 1 {
		return ""
	}
	return values[0]
}

// identityBytesMax is more than any identity has.
const identityBytesMax = 255

// service checks the caller, and passes the call to the Handlers.
type service struct {
	peerv1.UnimplementedPeerServiceServer
	peerv1.UnimplementedFeedServiceServer
	peerv1.UnimplementedUploadServiceServer
	peerv1.UnimplementedPauseServiceServer
	peerv1.UnimplementedPositionServiceServer
	peerv1.UnimplementedProbeServiceServer

	cluster string
	h       Handlers
}

// admit refuses a call from another cluster, and one that does not name its node.
func (s *service) admit(ctx context.Context) error {
	if onlyValue(ctx, rpc.MetadataCluster) != s.cluster {
		return &api.WrongClusterError{Have: s.cluster}
	}
	if node := Sender(ctx); node == "" || len(node) > identityBytesMax {
		return fmt.Errorf("%w: the call does not say which node makes it", api.ErrInvalid)
	}
	return nil
}

// answer serves a unary call with h.
func answer[Q, A any](ctx context.Context, s *service, q Q, h func(context.Context, Q) (*A, error)) (*A, error) {
	if err := s.admit(ctx); err != nil {
		return nil, err
	}
	a, err := h(ctx, q)
	if err != nil {
		return nil, toStatus(err)
	}
	return a, nil
}

// checkSender refuses a call that a node makes in the name of another.
func checkSender(ctx context.Context, identity string) error {
	if from := Sender(ctx); from != identity {
		return fmt.Errorf("%w: node %q asks in the name of node %q", api.ErrInvalid, from, identity)
	}
	return nil
}

func (s *service) Propose(ctx context.Context, q *peerv1.ProposeRequest) (*peerv1.ProposeResponse, error) {
	return answer(ctx, s, q, s.h.Propose)
}

func (s *service) Confirm(ctx context.Context, q *peerv1.ConfirmRequest) (*peerv1.ConfirmResponse, error) {
	return answer(ctx, s, q, s.h.Confirm)
}

func (s *service) Renew(ctx context.Context, q *peerv1.RenewRequest) (*peerv1.RenewResponse, error) {
	return answer(ctx, s, q, func(ctx context.Context, q *peerv1.RenewRequest) (*peerv1.RenewResponse, error) {
		if err := checkSender(ctx, q.GetIdentity()); err != nil {
			return nil, err
		}
		return s.h.Renew(ctx, q)
	})
}

func (s *service) Place(ctx context.Context, q *peerv1.PlaceRequest) (*peerv1.PlaceResponse, error) {
	return answer(ctx, s, q, s.h.Place)
}

func (s *service) Join(ctx context.Context, q *peerv1.JoinRequest) (*peerv1.JoinResponse, error) {
	return answer(ctx, s, q, func(ctx context.Context, q *peerv1.JoinRequest) (*peerv1.JoinResponse, error) {
		if err := checkSender(ctx, q.GetIdentity()); err != nil {
			return nil, err
		}
		return s.h.Join(ctx, q)
	})
}

func (s *service) Release(ctx context.Context, q *peerv1.ReleaseRequest) (*peerv1.ReleaseResponse, error) {
	return answer(ctx, s, q, s.h.Release)
}

func (s *service) Take(ctx context.Context, q *peerv1.TakeRequest) (*peerv1.TakeResponse, error) {
	return answer(ctx, s, q, s.h.Take)
}

func (s *service) Tail(ctx context.Context, q *peerv1.TailRequest) (*peerv1.TailResponse, error) {
	return answer(ctx, s, q, s.h.Tail)
}

func (s *service) Follow(q *peerv1.FollowRequest, stream grpc.ServerStreamingServer[peerv1.FollowResponse]) error {
	ctx := stream.Context()
	if err := s.admit(ctx); err != nil {
		return err
	}
	return toStatus(s.h.Follow(ctx, q, func(message []byte) error {
		if n := len(message); n > rpc.FeedBytesMax {
			return &api.LimitError{What: "bytes of a feed's message", Limit: rpc.FeedBytesMax, Value: uint64(n)}
		}
		return stream.Send(&peerv1.FollowResponse{Message: message})
	}))
}

func (s *service) Subscribe(ctx context.Context, q *peerv1.SubscribeRequest) (*peerv1.SubscribeResponse, error) {
	return answer(ctx, s, q, s.h.Subscribe)
}

func (s *service) UploadChain(ctx context.Context, q *peerv1.UploadChainRequest) (*peerv1.UploadChainResponse, error) {
	return answer(ctx, s, q, s.h.UploadChain)
}

func (s *service) CarryPositions(ctx context.Context, q *peerv1.CarryPositionsRequest) (*peerv1.CarryPositionsResponse, error) {
	return answer(ctx, s, q, s.h.CarryPositions)
}

func (s *service) PauseWrites(ctx context.Context, q *peerv1.PauseWritesRequest) (*peerv1.PauseWritesResponse, error) {
	if err := s.admit(ctx); err != nil {
		return nil, err
	}
	return s.h.PauseWrites(ctx, q)
}

func (s *service) Probe(ctx context.Context, q *peerv1.ProbeRequest) (*peerv1.ProbeResponse, error) {
	if err := s.admit(ctx); err != nil {
		return nil, err
	}
	f := s.h.Probe(ctx, health.ProbeRequest{
		Identity: q.GetIdentity(), Boot: q.GetBoot(), Ping: q.GetPing(), Silence: q.GetSilence(),
		Check: q.GetCheck(), BucketLimit: time.Duration(q.GetBucketLimitMicros()) * time.Microsecond,
	})
	return &peerv1.ProbeResponse{
		Refused: f.Refused, Reached: f.Reached, LastIndex: f.LastIndex, Silent: f.Silent, Stalled: f.Stalled,
		Fault: uint32(f.Check.Fault), Quick: f.Check.Quick, BucketMicros: f.Check.Bucket.Microseconds(),
	}, nil
}
