package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth/tokenstore"
	"github.com/wpd-io/wpd/rpc/peer"
)

// openMember makes the node a member of its cluster: alone, or with others.
func (n *Node) openMember(ctx context.Context) (err error) {
	c, x := &n.cfg, &n.cfg.Cluster
	member := cluster.Config{
		Dir: c.DataDir, Name: c.Name, Bucket: n.store, BucketURL: n.store.URL(), Logger: c.Logger, Registerer: c.Registerer,
		MinFree: c.MinFree, FreeSpace: c.FreeSpace, NoSync: c.NoSync, SnapshotEntries: c.SnapshotEntries, Write: c.Write, Wall: c.Wall,
		TTL: x.LeaseTTL, Info: fsm.Node{Version: c.Version, Zone: x.Zone},
	}
	if at := n.Addr(); at != nil && !x.on() {
		member.Addr = dialable(at)
	}
	member.FoundingLevel = x.FoundingLevel
	member.PackExtents = true
	member.ReadOnly = c.ReadOnly
	if c.Stateless {
		member.Stateless = true
		member.Bucket = afterCheck{n.store, n.storeChecked}
	}
	if x.on() {
		if err := n.openCompany(&member); err != nil {
			return err
		}
	}
	m, err := cluster.Open(ctx, member)
	if err != nil {
		return err // if Serve has set n.member, calls find that member closed
	}
	if n.peers == nil {
		n.setMember(m) // in a cluster Serve has done that
	}
	n.closers = append(n.closers, func(context.Context) error { return m.Close() })
	return n.early
}

func (n *Node) setMember(m *cluster.Member) {
	n.member = m
	n.router.SetMeta(m)
	n.auth.Attach(tokenstore.New(m))
}

// openCompany adds what a member needs that has company. The gRPC listener is
// served as soon as the member can be asked: it may have to lead before it is
// ready. Calls for logs wait until they are open.
func (n *Node) openCompany(member *cluster.Config) (err error) {
	c, x := &n.cfg, &n.cfg.Cluster
	for _, l := range []struct{ name, addr string }{{raftListener, x.RaftListen}, {gossipListener, x.GossipListen}} {
		if x.Network == nil {
			if _, err := c.checkListen(l.name, l.addr); err != nil {
				return err
			}
		}
	}
	member.Listen, member.Advertise = x.RaftListen, x.AdvertiseRaft
	member.GossipListen, member.GossipAdvertise = x.GossipListen, x.AdvertiseGossip
	member.Join, member.Expect, member.Bootstrap, member.Network = x.Join, x.Expect, x.Bootstrap, x.Network
	member.Logger = slog.New(quietWhileClosing{c.Logger.Handler(), n.stopping})
	member.Heartbeat, member.Security = x.Heartbeat, n.memberSecurity()
	member.Autopilot = cluster.Autopilot{Voters: x.Voters, RemoveDeadAfter: x.RemoveDead}
	if n.grpcAddr, err = advertised(grpcListener, x.AdvertiseGRPC, n.Addr()); err != nil {
		return err
	}
	member.Info.GRPC = n.grpcAddr
	n.warnOfHost()
	if n.httpListener != nil {
		if member.Info.HTTP, err = advertised(httpListener, x.AdvertiseHTTP, n.HTTPAddr()); err != nil {
			return err
		}
	}
	client := peer.New(peer.Config{Dialer: n.dialer(), Zone: x.Zone, Logger: c.Logger})
	n.closers = append(n.closers, func(context.Context) error { return client.Close() })
	n.peers = &peers{client, n.router.AddressOf}
	member.Peers, n.reach = n.peers, n.newReachWatch()
	n.router.SetPeers(client, n.dialer())
	n.closers = append(n.closers, func(context.Context) error { return n.router.Close() })
	member.Serve = func(m *cluster.Member) {
		// n.member needs no lock: gRPC calls begin below, and other readers wait for Open.
		n.setMember(m)
		n.openCursors()
		n.early = n.serveGRPC()
	}
	return nil
}

// openService has the node take part in what nodes do together.
func (n *Node) openService() {
	n.member.SetReport(n.trackBusiest(n.report))
	n.server.Ready()
	n.watchReach()
	n.wg.Go(n.balance)
}

// report is what the node tells with each renewal of its lease.
func (n *Node) report() cluster.Report {
	r := n.logs.Report()
	all := cluster.Report{Logs: r.Logs, BytesPerSec: r.BytesPerSec}
	for _, c := range r.Chains {
		all.Chains = append(all.Chains, cluster.ChainReport{Epoch: c.Epoch, Durable: c.Durable})
	}
	return all
}

// alone says whether there is no other node to hand anything over to.
func (n *Node) alone() bool {
	others := 0
	n.member.View(func(s *fsm.State) {
		for x := range s.Nodes() {
			if !x.Removed && x.Identity != n.member.Identity() {
				others++
			}
		}
	})
	return others == 0
}

// otherAddrs is where the other nodes serve gRPC.
func (n *Node) otherAddrs() (addrs []string) {
	n.member.View(func(s *fsm.State) {
		for x := range s.Nodes() {
			if !x.Removed && x.GRPC != "" && x.GRPC != n.grpcAddr {
				addrs = append(addrs, x.GRPC)
			}
		}
	})
	return addrs
}

// advertised is where others reach a listener: what is configured, or where it
// listens, unless that is everywhere.
func advertised(name, configured string, at net.Addr) (string, error) {
	if tcp, ok := at.(*net.TCPAddr); ok && configured == "" && (tcp.IP == nil || tcp.IP.IsUnspecified()) {
		return "", fmt.Errorf("%s listener on %s: others need an address to reach it at: advertise one", name, tcp)
	}
	return cmp.Or(configured, at.String()), nil
}

// moveEvery is how often the leader looks whether logs had better be elsewhere.
const moveEvery = time.Second

// balance has logs handed over so that all nodes have their share, while this
// node leads, until it stops.
func (n *Node) balance() {
	rate := n.cfg.Cluster.MovesPerSecond
	if rate < 0 {
		return
	}
	t := time.NewTicker(moveEvery)
	defer t.Stop()
	for left := 0.0; ; {
		select {
		case <-t.C:
		case <-n.stopping.Done():
			return
		}
		if left = min(left+rate, max(rate, 1)); left < 1 || !n.member.Leads() {
			continue
		}
		moves, err := n.member.Moves(n.stopping, int(left))
		if err != nil {
			continue // this node leads no more; the next one looks
		}
		for _, m := range moves {
			left--
			if err := n.handOver(n.stopping, m); err != nil {
				n.cfg.Logger.Info("a log was not handed over; it stays where it is", "log", uint64(m.Log), "from", m.From, "to", m.To, "err", err)
			}
		}
	}
}
