package faults

import (
	"net"
	"sync"
	"sync/atomic"
)

// Proxy stands between clients and the nodes, with one address for each node.
type Proxy struct {
	listeners []net.Listener
	lastNode  atomic.Int32
	muted     atomic.Bool
	accepted  atomic.Int64
	passed    atomic.Int64 // bytes, in both directions
	cutAt     atomic.Int64 // the value of passed at which a connection ends; 0: none

	mu      sync.Mutex
	conns   map[net.Conn]bool
	blocked bool // refuse new connections
}

// StartProxy starts a proxy for the nodes at these addresses. The caller must call Close.
func StartProxy(nodes []string) (*Proxy, error) {
	p := &Proxy{conns: make(map[net.Conn]bool)}
	for node, address := range nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			p.Close()
			return nil, err
		}
		p.listeners = append(p.listeners, l)
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return // the proxy is closed
				}
				p.accepted.Add(1)
				go p.serve(conn, node, address)
			}
		}()
	}
	return p, nil
}

// Addresses returns the proxy's address for each node.
func (p *Proxy) Addresses() []string {
	var all []string
	for _, l := range p.listeners {
		all = append(all, l.Addr().String())
	}
	return all
}

// LastNode returns the index of the node that answered last.
func (p *Proxy) LastNode() int { return int(p.lastNode.Load()) }

// Accepted returns how many connections clients have opened so far.
func (p *Proxy) Accepted() int64 { return p.accepted.Load() }

// Passed returns how many bytes have passed so far, in both directions.
func (p *Proxy) Passed() int64 { return p.passed.Load() }

// Mute drops what the nodes send, until Unblock. A connection that has lost a byte stays mute.
func (p *Proxy) Mute() { p.muted.Store(true) }

// CutAfter ends the connection on which so many more bytes are reached.
func (p *Proxy) CutAfter(bytes int64) { p.cutAt.Store(p.passed.Load() + bytes) }

// CutPending reports whether the bytes of CutAfter have not been reached yet.
func (p *Proxy) CutPending() bool { return p.cutAt.Load() != 0 }

// serve passes bytes both ways. The client learns of any failure by the end of its connection.
func (p *Proxy) serve(client net.Conn, node int, address string) {
	defer p.remove(client)
	if !p.add(client) {
		return
	}
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		buffer := make([]byte, 32<<10)
		for {
			n, err := client.Read(buffer)
			if err != nil || !p.pass(server, buffer[:n]) {
				return
			}
		}
	}()

	buffer := make([]byte, 32<<10)
	for dropping := false; ; {
		n, err := server.Read(buffer)
		if err != nil {
			return
		}
		dropping = dropping || p.muted.Load() // for good, because later bytes would be garbage
		if dropping {
			continue
		}
		p.lastNode.Store(int32(node))
		if !p.pass(client, buffer[:n]) {
			return
		}
	}
}

// pass writes the bytes, and reports whether the connection goes on.
func (p *Proxy) pass(to net.Conn, data []byte) bool {
	passed := p.passed.Add(int64(len(data)))
	cutAt := p.cutAt.Load()
	cutIsDue := cutAt != 0 && passed >= cutAt
	if cutIsDue && p.cutAt.CompareAndSwap(cutAt, 0) {
		return false
	}
	_, err := to.Write(data)
	return err == nil
}

func (p *Proxy) add(conn net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[conn] = true
	return !p.blocked
}

func (p *Proxy) remove(conn net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, conn)
	conn.Close()
}

// Block ends all connections, and refuses new ones until Unblock. It returns how many it has ended.
func (p *Proxy) Block() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blocked = true
	for conn := range p.conns {
		conn.Close()
	}
	return len(p.conns)
}

// Unblock also ends the muting.
func (p *Proxy) Unblock() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.muted.Store(false)
	p.blocked = false
}

// Close ends all connections, and stops listening.
func (p *Proxy) Close() {
	for _, l := range p.listeners {
		l.Close()
	}
	p.Block()
}
