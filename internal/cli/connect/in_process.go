package connect

import (
	"context"
	"net"
	"sync"
)

// inProcessListener lets a command reach its embedded node over gRPC. A port would let every other
// user of the machine do the same, for as long as the command runs.
type inProcessListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newInProcessListener() *inProcessListener {
	return &inProcessListener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *inProcessListener) dial(ctx context.Context, _ string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *inProcessListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *inProcessListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr is recorded with the node's boot. Nothing answers at port 0.
func (*inProcessListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }
