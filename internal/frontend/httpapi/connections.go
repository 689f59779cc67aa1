package httpapi

import (
	"container/list"
	"net"
	"net/http"
	"sync"
)

// EvictIdle returns a function for http.Server.ConnState. While there are more than most
// connections, it closes the one that has been without a request for longest. If most is above
// the limit of requests, a new connection always finds room: health checks get through, and
// other clients get a refusal instead of a wait.
func EvictIdle(most int) func(net.Conn, http.ConnState) {
	var mu sync.Mutex
	var idle list.List
	open := make(map[net.Conn]*list.Element) // nil: it has a request in progress
	return func(c net.Conn, state http.ConnState) {
		mu.Lock()
		defer mu.Unlock()
		e, known := open[c]
		if !known && state != http.StateNew {
			return // it was evicted
		}
		if e != nil {
			idle.Remove(e)
		}
		switch state {
		case http.StateNew, http.StateIdle:
			open[c] = idle.PushBack(c)
		case http.StateActive:
			open[c] = nil
		default:
			delete(open, c)
		}
		if len(open) > most && idle.Len() > 1 {
			oldest := idle.Remove(idle.Front()).(net.Conn)
			delete(open, oldest)
			go oldest.Close() // with TLS it may block
		}
	}
}

// Listen prepares the connections of a listener for slow readers.
func Listen(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if tcp, ok := c.(*net.TCPConn); ok {
		limitUnsent(tcp)
	}
	return c, err
}
