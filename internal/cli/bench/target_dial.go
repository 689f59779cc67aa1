package bench

import (
	"context"
	"errors"
	"net"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// placeDialer returns what opens a benchmark's place on the servers of t.
func placeDialer(t connect.Target) func(context.Context, *benchConfig) (benchPlace, error) {
	return func(ctx context.Context, c *benchConfig) (benchPlace, error) { return dialPlace(ctx, t, c) }
}

// dialPlace connects a benchmark to a server.
func dialPlace(ctx context.Context, t connect.Target, c *benchConfig) (benchPlace, error) {
	admin, err := t.DialAdmin(ctx)
	if err != nil {
		return nil, err
	}
	place, err := openRemote(ctx, c, t.Dial, dialledAdmin{admin, t})
	if err != nil {
		return nil, err
	}
	if addrs := t.List(); len(addrs) > 1 { // each may be another node, and does its part
		for _, addr := range addrs {
			node, err := t.At(addr).DialAdmin(ctx)
			if err != nil {
				return nil, errors.Join(err, place.close(ctx))
			}
			place.nodes = append(place.nodes, dialledAdmin{node, t.At(addr)})
		}
	}
	return place, nil
}

// firstHost is the host of the first address, which was dialled.
func firstHost(t connect.Target) string {
	host, _, _ := net.SplitHostPort(t.List()[0])
	return host
}

// dialledAdmin is the admin side of a server, as a benchAdmin.
type dialledAdmin struct {
	*client.Admin
	target connect.Target
}

// Requests implements benchAdmin.
func (a dialledAdmin) Requests(ctx context.Context, s *adminv1.GetStatusResponse) (requestCounts, error) {
	return storeRequestsByKind(ctx, a.target, s)
}

// MeasureRaw implements benchAdmin.
func (a dialledAdmin) MeasureRaw(ctx context.Context) (measuring, error) {
	m, err := a.Admin.MeasureRaw(ctx)
	if err != nil {
		return nil, err
	}
	return m, nil
}
