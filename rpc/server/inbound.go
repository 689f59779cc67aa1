package server

import (
	"bufio"
	"sync"
)

const (
	// readBufferBytes is a frame of data, about: followers have one each.
	readBufferBytes = 16 << 10
	// wideBufferBytes is what is read at once where much comes in: a system call
	// for each frame takes longer than the copy of its bytes.
	wideBufferBytes = 128 << 10
	// wideBuffers is how many connections can read so at a time.
	wideBuffers = 32
)

// wideReaders are those with a large buffer that no connection has; nil: not made
// yet.
type wideReaders chan *bufio.Reader

func newWideReaders() wideReaders {
	w := make(wideReaders, wideBuffers)
	for range cap(w) {
		w <- nil
	}
	return w
}

// inbound is what comes in on a connection, behind a small buffer of its own, or a
// large one of the server's while the small one would not do.
type inbound struct {
	mu    sync.Mutex    // held by who reads, however long that takes
	small *bufio.Reader // nil: nothing was read yet
	wide  *bufio.Reader // nil: the small one is used
	last  int           // bytes of the last read of the connection
}

func (i *inbound) read(c *conn, b []byte) (int, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.small == nil {
		i.small = bufio.NewReaderSize(arriving{c}, readBufferBytes)
	}
	r := i.chooseLocked(c)
	n, err := r.Read(b)
	if err != nil {
		i.narrowLocked(c.s)
	}
	return n, err
}

// chooseLocked has the next read be as large as the last one lets expect.
func (i *inbound) chooseLocked(c *conn) *bufio.Reader {
	switch much := i.last >= readBufferBytes; {
	case i.wide == nil && much && i.small.Buffered() == 0:
		select {
		case i.wide = <-c.s.wide:
			if i.wide == nil {
				i.wide = bufio.NewReaderSize(nil, wideBufferBytes)
			}
			i.wide.Reset(arriving{c})
		default: // others have them all
		}
	case i.wide != nil && !much && i.wide.Buffered() == 0:
		i.narrowLocked(c.s)
	}
	if i.wide != nil {
		return i.wide
	}
	return i.small
}

// narrowLocked gives the large buffer back, with nothing in it that will be read.
func (i *inbound) narrowLocked(s *Server) {
	if i.wide != nil {
		i.wide.Reset(nil)
		s.wide <- i.wide
		i.wide = nil
	}
}

// close is for a connection that is closed, so that nobody reads for long.
func (i *inbound) close(s *Server) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.narrowLocked(s)
}

// arriving reads a connection that was let in.
type arriving struct{ c *conn }

func (r arriving) Read(b []byte) (n int, err error) {
	c := r.c
	if len(c.early) > 0 {
		n = copy(b, c.early)
		c.early = c.early[n:]
		return n, nil
	}
	n, err = c.stream.Read(b)
	c.in.last = n
	c.s.metrics.received.Add(float64(n))
	return n, err
}
