//go:build !wpd_no_http

package node

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/frontend/console"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
)

func (n *Node) newConsole() http.Handler {
	return console.New(console.Config{
		Node: consoleNode{n}, Logs: n.router, Auth: n.auth, Incarnation: n.router.Incarnation,
		UploadInterval: max(n.cfg.Log.UploadInterval, n.cfg.Log.FlushInterval), Logger: n.cfg.Logger,
	})
}

// consoleNode implements console.Node.
type consoleNode struct{ n *Node }

// consolePatience is how long a call of the console waits for a node that is starting.
const consolePatience = 2 * time.Second

func (c consoleNode) Ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, consolePatience)
	defer cancel()
	select {
	case <-c.n.served:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: %s", api.ErrUnavailable, c.n.router.Starting())
	}
}

func (c consoleNode) Invoke(ctx context.Context, call logcall.LocalRPC) *logv1.Error {
	return c.n.server.Invoke(ctx, call)
}

func (c consoleNode) Confirm(ctx context.Context) error {
	if err := c.n.member.Confirm(ctx); err != nil {
		return fmt.Errorf("%w: confirm the metadata: %v", api.ErrUnavailable, err)
	}
	return nil
}

func (c consoleNode) View(f func(*fsm.State)) { c.n.member.View(f) }

func (c consoleNode) Rows(ctx context.Context, log fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error) {
	return c.n.logs.Rows(ctx, log, from, most)
}

func (c consoleNode) List(ctx context.Context, r logservice.Listing) ([]api.LogInfo, error) {
	return c.n.router.List(ctx, r)
}

func (c consoleNode) Cursors(ctx context.Context) ([]cursors.OfLog, error) {
	return c.n.cursors.All(ctx)
}

func (c consoleNode) Groups(ctx context.Context) (*logv1.ListGroupsResponse, error) {
	return c.n.groups.Admin().All(ctx)
}

func (c consoleNode) Self() console.Self {
	n := c.n
	s := console.Self{Node: n.member.Name(), ClusterID: n.member.ClusterID().String(), Version: n.cfg.Version, Addr: n.grpcAddr, TLS: n.credentials.certs != nil}
	if a := n.Addr(); s.Addr == "" && a != nil {
		s.Addr = a.String()
	}
	s.Leaderless = n.peers != nil && n.member.Leader() == ""
	return s
}

// Survey asks the leader and every node at the same time, so that a dead one costs one timeout.
func (c consoleNode) Survey(ctx context.Context) console.Survey {
	n := c.n
	s := console.Survey{Bucket: n.store.URL()}
	var known []*adminv1.Node
	n.member.View(func(m *fsm.State) {
		for x := range m.Nodes() {
			if !x.Removed {
				node := nodeOf(x, cluster.MemberInfo{})
				node.Role = ""
				known = append(known, node)
			}
		}
	})
	markSick(n.member, known) // also if the leader does not answer
	for _, node := range known {
		s.Members = append(s.Members, console.Member{Node: node})
	}
	if n.cfg.ReadOnly { // it cannot ask the writer
		s.Members = []console.Member{{Node: n.readOnlyNode()}}
	}
	slices.SortFunc(s.Members, func(a, b console.Member) int { return cmp.Compare(a.Node.GetNodeId(), b.Node.GetNodeId()) })
	var listed []*adminv1.Node
	var collectors []api.GCNode
	var wg sync.WaitGroup
	wg.Go(func() { listed, s.LeaderErr = listNodes(ctx, n) })
	wg.Go(func() { collectors = n.collector.nodes(ctx) })
	for i := range s.Members {
		m := &s.Members[i]
		wg.Go(func() { m.Status, m.Err = c.status(ctx, m.Node.GetIdentity()) })
	}
	wg.Wait()
	for i := range s.Members {
		m := &s.Members[i]
		if j := slices.IndexFunc(listed, func(x *adminv1.Node) bool { return x.GetIdentity() == m.Node.GetIdentity() }); j >= 0 {
			m.Node = listed[j]
		}
		if j := slices.IndexFunc(collectors, func(x api.GCNode) bool { return x.Name == m.Node.GetNodeId() }); j >= 0 {
			m.GC = collectors[j]
		}
	}
	s.Cluster, _ = n.Cluster(ctx) // it reads the local metadata, and never fails
	return s
}

func (c consoleNode) status(ctx context.Context, identity string) (*adminv1.GetStatusResponse, error) {
	if identity == c.n.member.Identity() {
		return c.n.Status(ctx)
	}
	s, err := viaNode(ctx, c.n, identity, func(a *client.Admin) (*adminv1.GetStatusResponse, error) { return a.Status(ctx) })
	if err != nil {
		return nil, err
	}
	if s.GetIdentity() != identity {
		return nil, fmt.Errorf("node %s answers at its address", s.GetIdentity())
	}
	return s, nil
}
