//go:build unix

package main

import (
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
)

// proxy stands between clients and the nodes, with one address for each node.
type proxy struct {
	listeners []net.Listener
	lastNode  atomic.Int32 // the node that answered last
	muted     atomic.Bool  // drop what the nodes send

	mu      sync.Mutex
	conns   map[net.Conn]bool
	blocked bool // refuse new connections
}

// startProxy starts a proxy for the nodes at these addresses. The caller must call close.
func startProxy(nodes []string) (*proxy, error) {
	p := &proxy{conns: make(map[net.Conn]bool)}
	for node, address := range nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			p.close()
			return nil, err
		}
		p.listeners = append(p.listeners, l)
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return // the proxy is closed
				}
				go p.serve(conn, node, address)
			}
		}()
	}
	return p, nil
}

func (p *proxy) addresses() string {
	var all []string
	for _, l := range p.listeners {
		all = append(all, l.Addr().String())
	}
	return strings.Join(all, ",")
}

// serve passes bytes both ways. The client learns of any failure by the end of its connection.
func (p *proxy) serve(client net.Conn, node int, address string) {
	defer p.remove(client)
	if !p.add(client) {
		return
	}
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(server, client) // an error is an end too
		server.Close()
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
		if _, err := client.Write(buffer[:n]); err != nil {
			return
		}
	}
}

func (p *proxy) add(conn net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[conn] = true
	return !p.blocked
}

func (p *proxy) remove(conn net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, conn)
	conn.Close()
}

// block ends all connections, and refuses new ones until unblock. It returns how many it has ended.
func (p *proxy) block() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blocked = true
	for conn := range p.conns {
		conn.Close()
	}
	return len(p.conns)
}

// unblock also ends the muting.
func (p *proxy) unblock() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.muted.Store(false)
	p.blocked = false
}

func (p *proxy) close() {
	for _, l := range p.listeners {
		l.Close()
	}
	p.block()
}
