package chaos

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// relayPiece is how many bytes of a connection take their place in the queue at a time.
const relayPiece = 32 << 10

// relay passes TCP connections on to a server, as a link with a rate and a queue would. All connections share the
// queue of each direction. The kernel's socket buffers come on top, as they do at a real sender.
type relay struct {
	listener net.Listener
	target   string
	up, down lane
	running  sync.WaitGroup

	mu    sync.Mutex // guards what follows
	conns map[*relayed]struct{}
	ended bool
}

// relayed is a client's connection, and the one to the server.
type relayed struct {
	client, server net.Conn
	forgotten      atomic.Bool // nothing passes, and neither end is told
	swallowed      atomic.Bool // bytes were sent after that
}

// lane is one direction of a relay: a first-in, first-out queue that is emptied at a fixed rate.
type lane struct {
	mu     sync.Mutex
	rate   float64 // bytes a second; 0: no limit
	queue  time.Duration
	freeAt time.Time     // when all that has a place will have passed
	waited time.Duration // the longest that bytes have waited for earlier ones
}

// startRelay starts a relay without a limit, on loopback. It ends with the test.
func startRelay(t testing.TB, target string) *relay {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	r := &relay{listener: listener, target: target, conns: make(map[*relayed]struct{})}
	r.running.Go(r.accept)
	t.Cleanup(func() {
		require.NoError(t, listener.Close())
		r.mu.Lock()
		r.ended = true
		for c := range r.conns {
			c.close()
		}
		r.mu.Unlock()
		r.running.Wait()
	})
	return r
}

// shape gives each direction a rate in bytes a second, and a queue that takes so long to empty.
func (r *relay) shape(rate float64, queue time.Duration) {
	for _, l := range []*lane{&r.up, &r.down} {
		l.mu.Lock()
		l.rate = rate
		l.queue = queue
		l.mu.Unlock()
	}
}

// open counts the connections.
func (r *relay) open() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.conns)
}

// forget silences all present connections, as a gateway does that has dropped them from its table. New ones work.
// It returns a function that counts those on which something was sent since.
func (r *relay) forget() (used func() int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var forgotten []*relayed
	for c := range r.conns {
		c.forgotten.Store(true)
		forgotten = append(forgotten, c)
	}
	return func() (n int) {
		for _, c := range forgotten {
			if c.swallowed.Load() {
				n++
			}
		}
		return n
	}
}

func (r *relay) accept() {
	for {
		client, err := r.listener.Accept()
		if err != nil {
			return // the test has ended
		}
		r.running.Go(func() { r.serve(client) })
	}
}

func (r *relay) serve(client net.Conn) {
	server, err := net.Dial("tcp", r.target)
	if err != nil {
		_ = client.Close() // that tells the client
		return
	}
	c := &relayed{client: client, server: server}
	defer c.close()
	r.mu.Lock()
	ended := r.ended
	r.conns[c] = struct{}{}
	r.mu.Unlock()
	if ended {
		return
	}
	var directions sync.WaitGroup
	directions.Go(func() { c.carry(&r.up, client, server) })
	directions.Go(func() { c.carry(&r.down, server, client) })
	directions.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c)
}

func (c *relayed) close() {
	_ = c.client.Close() // either may be closed already
	_ = c.server.Close()
}

// carry passes one direction on. When that ends, it closes both connections: HTTP clients do not close only half.
func (c *relayed) carry(l *lane, from, to net.Conn) {
	type piece struct {
		data    []byte
		arrives time.Time
	}
	// The lane bounds the bytes on their way. The channel only has to hold that many pieces.
	pieces := make(chan piece, 4096)
	var delivering sync.WaitGroup
	delivering.Go(func() {
		for p := range pieces {
			time.Sleep(time.Until(p.arrives))
			if _, err := to.Write(p.data); err != nil {
				c.close()
			}
		}
	})
	buffer := make([]byte, relayPiece)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			break
		}
		if c.forgotten.Load() {
			c.swallowed.Store(true)
			continue
		}
		enters, arrives := l.reserve(n)
		time.Sleep(time.Until(enters))
		pieces <- piece{append([]byte(nil), buffer[:n]...), arrives}
	}
	close(pieces)
	delivering.Wait()
	c.close()
}

// reserve takes the next place for n bytes. It returns when the queue has room for them, and when they have passed.
func (l *lane) reserve(n int) (enters, arrives time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.rate == 0 {
		return now, now
	}
	if l.freeAt.Before(now) {
		l.freeAt = now
	}
	l.waited = max(l.waited, l.freeAt.Sub(now))
	enters = l.freeAt.Add(-l.queue)
	l.freeAt = l.freeAt.Add(time.Duration(float64(n) / l.rate * float64(time.Second)))
	return enters, l.freeAt
}

func (l *lane) longestWait() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.waited
}
