package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"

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
	member.FoundingLevel = c.FoundingLevel
	member.Waiting = n.router.SetWaiting
	member.Migrated = c.Migrated
	n.kind.prepareMember(&member)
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
	n.mover = &mover{member: m, router: n.router, peers: n.peers, logger: n.cfg.Logger}
	n.router.SetMeta(m)
	n.auth.Attach(tokenMetadata{tokenstore.New(m), confirmRevocations(&n.cfg, m, n.journals.buckets)})
}

// openCompany adds what a member needs that has company. The gRPC listener is
// served as soon as the member can be asked: it may have to lead before it is
// ready. Calls for logs wait until they are open.
func (n *Node) openCompany(member *cluster.Config) (err error) {
	c, x := &n.cfg, &n.cfg.Cluster
	for _, l := range []struct{ name, addr string }{{raftListener, x.RaftListen}, {gossipListener, x.GossipListen}} {
		if c.Network == nil {
			if _, err := c.checkListen(l.name, l.addr); err != nil {
				return err
			}
		}
	}
	member.Listen, member.Advertise = x.RaftListen, x.AdvertiseRaft
	member.GossipListen, member.GossipAdvertise = x.GossipListen, x.AdvertiseGossip
	member.Join, member.Expect, member.Bootstrap, member.Network = x.Join, x.Expect, x.Bootstrap, c.Network
	member.Logger = slog.New(quietWhileClosing{c.Logger.Handler(), n.stopping})
	member.Heartbeat, member.Security = x.Heartbeat, n.credentials.memberSecurity()
	member.NoEarlyVerdicts = x.NoEarlyVerdicts
	member.StallMax = x.stallMax()
	member.Autopilot = cluster.Autopilot{Voters: x.Voters, RemoveDeadAfter: x.RemoveDead}
	if n.grpcAddr, err = advertised(grpcListener, x.AdvertiseGRPC, n.Addr()); err != nil {
		return err
	}
	member.Info.GRPC = n.grpcAddr
	n.credentials.warnOfHost(n.grpcAddr)
	if n.httpListener != nil {
		if member.Info.HTTP, err = advertised(httpListener, x.AdvertiseHTTP, n.HTTPAddr()); err != nil {
			return err
		}
	}
	client := peer.New(peer.Config{Dialer: n.credentials.dialer(), Zone: x.Zone, Logger: c.Logger})
	n.closers = append(n.closers, func(context.Context) error { return client.Close() })
	n.peers = &peers{client, n.router.AddressOf}
	member.Peers, n.reach = n.peers, newReachWatch(n.peers, x.LeaseTTL, c.Logger)
	n.router.SetPeers(client, n.credentials.dialer())
	n.closers = append(n.closers, func(context.Context) error { return n.router.Close() })
	member.Serve = func(m *cluster.Member) {
		// n.member needs no lock: gRPC calls begin below, and other readers wait for Open.
		n.setMember(m)
		n.reach.member = m
		n.openCursors()
		n.early = n.serveGRPC()
	}
	return nil
}

// openService has the node take part in what nodes do together.
func (n *Node) openService() {
	n.member.SetReport(n.trackBusiest(n.report))
	n.server.Ready()
	n.wg.Go(func() { n.reach.Run(n.stopping) })
	n.wg.Go(func() { n.reach.releaseWhileCutOff(n.stopping, n.logs) })
	if rate := n.cfg.Cluster.MovesPerSecond; rate >= 0 {
		n.wg.Go(n.cfg.Jobs.Add(n.stopping, n.mover.balance(rate)))
	}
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

// dialable is an address at which a listener can be reached, also if it listens everywhere.
func dialable(at net.Addr) string {
	if tcp, ok := at.(*net.TCPAddr); ok && tcp.IP.IsUnspecified() {
		if host, err := os.Hostname(); err == nil {
			return net.JoinHostPort(host, strconv.Itoa(tcp.Port))
		}
	}
	return at.String()
}
