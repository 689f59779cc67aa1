package testcluster

import (
	"net"
	"os"
	"syscall"
)

// backlogMax is how many connections wait to be accepted; further dials hang.
const backlogMax = 128

// Listen takes an address of the host for connections; port 0 takes a free
// one. Errors: syscall.EADDRINUSE, syscall.EADDRNOTAVAIL.
func (h *Host) Listen(addr string) (net.Listener, error) {
	l := &listener{host: h}
	if err := h.bind("tcp", addr, func(p int) bool { return h.listeners[p] != nil }, func(a address) { l.addr, h.listeners[a.port] = a, l }); err != nil {
		return nil, err
	}
	return l, nil
}

// bind calls take with an address of the host that is not in use. It calls both under the network's lock.
func (h *Host) bind(network, addr string, inUse func(port int) bool, take func(address)) error {
	port, err := h.own(network, addr)
	if err != nil {
		return err
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if port == 0 {
		port = h.portLocked(inUse)
	}
	a := address{network, h.name, port}
	switch {
	case h.gone:
		err = errUnplugged
	case inUse(port):
		err = os.NewSyscallError("bind", syscall.EADDRINUSE)
	default:
		take(a)
		return nil
	}
	return &net.OpError{Op: "listen", Net: network, Addr: a, Err: err}
}

// listener implements net.Listener.
type listener struct {
	host *Host
	addr address

	// Guarded by the network's lock.
	closed  bool
	backlog []*end
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	s := l.host.net
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case l.closed:
			return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.addr, Err: net.ErrClosed}
		case len(l.backlog) > 0 && !s.paused[l.host.name]:
			e := l.backlog[0]
			l.backlog = l.backlog[1:]
			s.change.Broadcast() // to those who wait for space
			return e, nil
		}
		s.change.Wait()
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	s := l.host.net
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.closed {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.addr, Err: net.ErrClosed}
	}
	l.closeLocked()
	s.change.Broadcast()
	return nil
}

func (l *listener) closeLocked() {
	l.closed = true
	delete(l.host.listeners, l.addr.port)
	for _, e := range l.backlog {
		l.host.net.unplugLocked(e) // a closed listener never accepts it
	}
	l.backlog = nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }
