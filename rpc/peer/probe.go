package peer

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/cluster/health"
	peerv1 "github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

// Probe asks a node about another one. It waits for no other call.
func (c *Client) Probe(ctx context.Context, to health.Callee, r health.ProbeRequest) (health.Finding, error) {
	q := &peerv1.ProbeRequest{
		Identity: r.Identity, Boot: r.Boot, Ping: r.Ping, Silence: r.Silence, Check: r.Check, BucketLimitMicros: r.BucketLimit.Microseconds(),
	}
	a, err := askOn(ctx, c, to, true, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*peerv1.ProbeResponse, error) {
		return peerv1.NewProbeServiceClient(x).Probe(ctx, q, opts...)
	})
	return health.Finding{
		Refused: a.GetRefused(), Reached: a.GetReached(), LastIndex: a.GetLastIndex(), Silent: a.GetSilent(), Stalled: a.GetStalled(),
		Check: health.Check{Fault: health.Cause(a.GetFault()), Quick: a.GetQuick(), Bucket: time.Duration(a.GetBucketMicros()) * time.Microsecond},
	}, err
}

// RegisterProbes returns a function that registers wpd.peer.v1.ProbeService. It is for package node.
func RegisterProbes(cluster string, try func(context.Context, health.ProbeRequest) health.Finding) func(grpc.ServiceRegistrar) {
	return func(r grpc.ServiceRegistrar) {
		peerv1.RegisterProbeServiceServer(r, &probeService{peers: service{cluster: cluster}, try: try})
	}
}

type probeService struct {
	peerv1.UnimplementedProbeServiceServer
	peers service // checks the caller
	try   func(context.Context, health.ProbeRequest) health.Finding
}

func (s *probeService) Probe(ctx context.Context, q *peerv1.ProbeRequest) (*peerv1.ProbeResponse, error) {
	if err := s.peers.admit(ctx); err != nil {
		return nil, err
	}
	f := s.try(ctx, health.ProbeRequest{
		Identity: q.GetIdentity(), Boot: q.GetBoot(), Ping: q.GetPing(), Silence: q.GetSilence(),
		Check: q.GetCheck(), BucketLimit: time.Duration(q.GetBucketLimitMicros()) * time.Microsecond,
	})
	return &peerv1.ProbeResponse{
		Refused: f.Refused, Reached: f.Reached, LastIndex: f.LastIndex, Silent: f.Silent, Stalled: f.Stalled,
		Fault: uint32(f.Check.Fault), Quick: f.Check.Quick, BucketMicros: f.Check.Bucket.Microseconds(),
	}, nil
}
