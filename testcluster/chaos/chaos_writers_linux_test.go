package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	grpccredentials "google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// writerProbe asks nodes who writes the clients' logs. It keeps its connections, and its calls are answered from
// memory. Log.Info would not do: it waits for the leader, the bucket and the writer, so on a busy machine it times
// out although the logs have moved.
type writerProbe struct {
	c     *chaos
	conns []*grpc.ClientConn // by node
}

func (c *chaos) newWriterProbe() *writerProbe {
	transport := insecure.NewCredentials()
	if c.secure.Dir != "" {
		transport = grpccredentials.NewTLS(c.secure.tls())
	}
	reconnect := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: waitMax}
	reconnect.Backoff.MaxDelay = leaseTTL
	p := &writerProbe{c: c}
	for _, x := range c.nodes {
		conn, err := grpc.NewClient("passthrough:///"+x.grpc, grpc.WithTransportCredentials(transport), grpc.WithConnectParams(reconnect))
		require.NoError(c, err)
		p.conns = append(p.conns, conn)
	}
	return p
}

func (p *writerProbe) close() {
	for _, conn := range p.conns {
		_ = conn.Close() // it only asked
	}
}

// othersWrite returns nil if each log has a running writer other than the sick node, and otherwise what is missing.
// All other nodes that serve must say so, because the metadata of one may be stale.
func (p *writerProbe) othersWrite(sick int) error {
	c := p.c
	witnesses := slices.DeleteFunc(c.serving(), func(i int) bool { return i == sick })
	if len(witnesses) == 0 {
		return errors.New("no other node serves")
	}
	well := c.addrs(c.others(sick)...)
	for _, i := range witnesses {
		for _, x := range c.users {
			addr, err := p.writerAt(i, x.log)
			if err != nil {
				return fmt.Errorf("ask %s for the writer of %s: %w", c.nodes[i].name, x.log, err)
			}
			if !slices.Contains(well, addr) {
				return fmt.Errorf("%s says that the writer of %s is %q; want one of %q", c.nodes[i].name, x.log, addr, well)
			}
		}
	}
	return nil
}

// writerAt returns the address of a log's writer as node i knows it, or "" if the log has none.
func (p *writerProbe) writerAt(i int, log string) (string, error) {
	ctx, cancel := context.WithTimeout(p.c.ctx, leaseTTL)
	defer cancel()
	if p.c.secure.Dir != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+rootToken)
	}
	request := &logv1.GetLogRequest{Log: &logv1.GetLogRequest_Name{Name: log}, IdOnly: true}
	answer, err := logv1.NewLogServiceClient(p.conns[i]).GetLog(ctx, request)
	return answer.GetLog().GetWriterAddr(), err
}
