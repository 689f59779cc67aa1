package node

import (
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/security/auth/tokenstore"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/service/preview"
	"github.com/wpd-io/wpd/internal/service/topicfork"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/rpc/server"
)

// serveGRPC serves the logs, and this node's own side, by gRPC. The console needs the server
// even without a listener.
func (n *Node) serveGRPC() (err error) {
	if n.grpcListener == nil && !n.cfg.HTTPAPI.Enabled {
		return nil
	}
	m := n.member
	c := server.Config{
		Logs: n.router, Admin: n, Cluster: clusterCalls{n}, Collector: &n.collector, Tokens: tokenstore.New(m), Auth: n.auth, Health: n.Ready,
		ClusterID: m.ClusterID().String(), NodeID: m.Name(), Version: n.cfg.Version, Zone: n.cfg.Cluster.Zone, Zones: n.otherZones,
		Reflection: n.cfg.Reflection, Limits: n.cfg.Limits, Logger: n.cfg.Logger, Registerer: n.cfg.Registerer,
		Cursors: n.cursors, Subscriptions: n.subscriptions, Groups: n.groups.Admin(), Topics: n.router.Topics(), Keys: &n.keyStore, Internal: n.isInternal, TracerProvider: n.cfg.TracerProvider,
		SnapshotData: n.isSnapshotData, Transfers: n.transfers, ReadOnly: n.cfg.ReadOnly,
		Transactions: n.txns.Server(), Records: n.router.Topics(), TrialConnections: n.plan.GRPCTrials,
		TLS: n.credentials.serverTLS(), AllowPlain: n.cfg.TLS.transitional(),
	}
	c.TopicForks = &topicfork.Service{
		View: m.View, Logs: n.router, Topics: c.Topics, Forker: n.router.Topics(), Groups: c.Groups, Pause: n.txns.PauseCommits,
		Checkpoint: n.checkpoint,
	}
	c.Previews = &preview.Service{
		Meta: m, Router: n.router, Topics: c.Topics, Cursors: n.cursors, Groups: n.groups.Admin(), ReadOnly: n.cfg.ReadOnly,
		DiskFull: func() bool { return n.gc.TrashYields() },
		Keys:     func() keys.Store { return n.keys },
	}
	if n.peers != nil {
		c.Addr, c.Nodes, c.Writer, c.Starting = n.grpcAddr, n.otherAddrs, n.router.WriterAddr, true
		h := &handlers{member: m, here: n.router.AwaitLocal, pause: n.servePause, positions: n.positions}
		c.Identity = m.Identity()
		c.Register = each(
			peer.Register(c.ClusterID, h),
			peer.RegisterJournals(c.ClusterID, m.Identity(), n.journals.await),
			peer.RegisterTransactions(c.ClusterID, n.txns.Serve),
			peer.RegisterStreams(c.ClusterID, n.router.Streams(), tracing.New(c.TracerProvider, c.NodeID)))
	}
	n.server, err = server.New(c)
	if err != nil {
		return err
	}
	n.closers = append(n.closers, n.closeGRPC)
	if n.grpcListener != nil {
		n.serve(grpcListener, func() error { return n.server.Serve(n.grpcListener) })
	}
	return nil
}

// closeGRPC waits until everything that was taken is answered, for at most half
// of the time there is: a reader that does not read, or a store that does not
// answer, must leave a node that is alone some for the end of its chain. One that
// has company has closed its logs before, so that others could ask it meanwhile.
func (n *Node) closeGRPC(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.CloseTimeout/2)
	defer cancel()
	done := make(chan struct{})
	var flushing sync.WaitGroup
	if n.peers == nil {
		flushing.Go(func() { n.flushUntil(ctx, done) })
	}
	err := n.server.Close(ctx)
	close(done)
	flushing.Wait()
	if ctx.Err() != nil {
		n.cfg.Logger.Warn("calls were cut off: they did not end within half of the close timeout", "timeout", n.cfg.CloseTimeout, "err", err)
		return nil // what was open is for its callers to ask about
	}
	return err
}

// flushEvery is how often a node that drains flushes what its streams still
// handed over: they wait for it, whatever the flush interval is.
const flushEvery = 20 * time.Millisecond

func (n *Node) flushUntil(ctx context.Context, done <-chan struct{}) {
	for tick := time.NewTicker(flushEvery); ; {
		_ = n.logs.Flush(ctx) // whose batches it concerns, hears of it
		select {
		case <-tick.C:
		case <-done:
			tick.Stop()
			return
		}
	}
}

// each returns a function that calls all of fs, in order.
func each[T any](fs ...func(T)) func(T) {
	return func(v T) {
		for _, f := range fs {
			f(v)
		}
	}
}
