package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
)

// InsecureError reports that a listener would be reachable from other machines without requiring
// TLS. Nothing was opened.
type InsecureError struct {
	Listener string // "grpc", "http", "kafka", "kafka/NAME", "raft" or "gossip"
	Addr     string
}

func (e *InsecureError) Error() string {
	return fmt.Sprintf("%s listener on %s: TLS is not required, so anyone who can reach that address could read and write everything", e.Listener, e.Addr)
}

// The names of the listeners, in status, logs and errors.
const (
	grpcListener   = "grpc"
	httpListener   = "http"
	raftListener   = "raft"
	gossipListener = "gossip"
)

// listen binds an address, but does not serve it yet. Its errors wrap those of the system, such
// as syscall.EADDRINUSE.
func (c *Config) listen(name, addr string) (net.Listener, error) {
	tcp, err := c.checkListen(name, addr)
	if err != nil {
		return nil, err
	}
	l, err := net.ListenTCP("tcp", tcp)
	if err != nil {
		return nil, fmt.Errorf("%s listener: %w", name, err)
	}
	return l, nil
}

// checkListen says where a listener would be, and refuses what is open to others
// without need.
func (c *Config) checkListen(name, addr string) (*net.TCPAddr, error) {
	// Resolved first, so that not a single connection is made to what others
	// could reach.
	tcp, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%s listener: %w", name, err)
	}
	if !tcp.IP.IsLoopback() && !c.TLS.required() {
		if !c.Insecure {
			return nil, &InsecureError{Listener: name, Addr: addr}
		}
		c.Logger.Warn("TLS is not required: anyone who can reach this address can read and write everything", "listener", name, "addr", tcp.String())
	}
	return tcp, nil
}

// takeAddresses binds the node's addresses before anything else is opened, so that an address in
// use fails the start without side effects. A client that connects early waits until the address
// is served.
func (n *Node) takeAddresses() (err error) {
	for _, x := range []struct {
		name, addr string
		listener   *net.Listener
	}{{grpcListener, n.cfg.Listen, &n.grpcListener}, {httpListener, n.cfg.HTTPListen, &n.httpListener}} {
		l := n.cfg.Listener
		if x.name != grpcListener || l == nil {
			if x.addr == "" {
				continue
			}
			if l, err = n.cfg.listen(x.name, x.addr); err != nil {
				return err
			}
		}
		*x.listener = l
		n.closeListener(l)
	}
	return n.takeKafkaAddresses()
}

// closeListener has l closed with the node.
func (n *Node) closeListener(l net.Listener) {
	n.closers = append(n.closers, func(context.Context) error {
		if err := l.Close(); !errors.Is(err, net.ErrClosed) {
			return err
		}
		return nil // its server has closed it
	})
}

// Addr returns the address of the gRPC listener, or nil if there is none.
func (n *Node) Addr() net.Addr { return addrOf(n.grpcListener) }

// HTTPAddr returns the address of the HTTP listener, or nil if there is none.
func (n *Node) HTTPAddr() net.Addr { return addrOf(n.httpListener) }

func addrOf(l net.Listener) net.Addr {
	if l == nil {
		return nil
	}
	return l.Addr()
}

// serve runs a server until it ends. If it ends before Close, the node fails, because clients
// could no longer reach it.
func (n *Node) serve(name string, run func() error) {
	n.wg.Go(func() {
		err := run()
		if n.isDraining() {
			return
		}
		n.cfg.Logger.Error("a listener has ended", slog.String("listener", name), slog.Any("err", err))
		if logs, closed := n.router.AwaitLocal(n.draining); closed == nil {
			logs.Fail(fmt.Errorf("%s listener: %w", name, err))
		}
	})
}
