package appendcmd

import (
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
)

// chunkBytes bounds the entries of a chunk, so that any chunk of more than one
// entry is within the limits of a batch.
const chunkBytes = 256 << 10

// chunk is a run of entries of the input. It owns their bytes.
type chunk struct {
	entries []wpd.Entry
	numbers []uint64 // of the entries, as the decoder counts
	size    int      // as limits count it
	buf     []byte

	// Of the entries, if they are records of a topic.
	partitions []int
	batches    [][]byte // see recordDecoder.batch
}

// fits says whether an entry can be added.
func (c *chunk) fits(size int) bool {
	return len(c.entries) == 0 || len(c.entries) < fragment.BatchEntriesMax && c.size+size <= chunkBytes
}

// add adds an entry, copying its data.
func (c *chunk) add(e wpd.Entry, number uint64, size int) {
	start := len(c.buf)
	c.buf = append(c.buf, e.Data...) // if it moves, earlier entries keep the old array
	e.Data = c.buf[start:len(c.buf):len(c.buf)]
	c.entries = append(c.entries, e)
	c.numbers = append(c.numbers, number)
	c.size += size
}

func (c *chunk) reset() {
	clear(c.entries)
	clear(c.batches)
	c.batches = c.batches[:0]
	c.partitions = c.partitions[:0]
	c.entries = c.entries[:0]
	c.numbers = c.numbers[:0]
	c.size = 0
	c.buf = c.buf[:0]
}

// feeder decodes an input in a goroutine of its own, a chunk ahead of the
// appending. What is decoded is handed over before more is waited for,
// so that nothing is held back by an input that pauses.
type feeder struct {
	headers []wpd.Header // for every entry, behind its own
	keys    keySource
	in      decoder
	chunks  chan *chunk   // closed at the end; then err and number are set
	free    chan *chunk   // given back, to be used again
	stop    chan struct{} // closed when the appending takes no more chunks
	over    chan struct{} // closed when the goroutine has returned
	once    sync.Once

	current *chunk
	err     error  // other than the input's end
	number  uint64 // of the entry that err is about
}

// feed starts to decode r. The caller takes chunks until the channel is
// closed, gives each back by done, and at the end calls close.
func feed(r io.Reader, format string, limit int, headers []wpd.Header, keys keySource) *feeder {
	return startFeeder(r, headers, keys, func(r io.Reader) decoder { return newDecoder(r, format, limit) })
}

// startFeeder is feed with any decoder.
func startFeeder(r io.Reader, headers []wpd.Header, keys keySource, decode func(io.Reader) decoder) *feeder {
	f := &feeder{
		headers: headers, keys: keys, chunks: make(chan *chunk), free: make(chan *chunk, 2),
		stop: make(chan struct{}), over: make(chan struct{}), current: &chunk{},
	}
	f.in = decode(&announcedReader{r: r, before: f.handOver})
	go f.run()
	return f
}

// close stops decoding. A read that waits for input can't be stopped: over is
// closed once it has returned.
func (f *feeder) close() { f.once.Do(func() { close(f.stop) }) }

// done gives a chunk back.
func (f *feeder) done(c *chunk) {
	c.reset()
	select {
	case f.free <- c:
	default:
	}
}

func (f *feeder) run() {
	defer close(f.over)
	defer close(f.chunks)
	for !f.stopped() {
		e, number, err := f.in.next()
		if err == nil && f.keys.skips(e.Data, number) {
			continue
		}
		if err == nil {
			e, err = f.keys.apply(e)
		}
		if err != nil {
			f.handOver()
			if !errors.Is(err, io.EOF) {
				f.err, f.number = err, number
			}
			return
		}
		f.add(e, number)
	}
}

func (f *feeder) add(e wpd.Entry, number uint64) {
	switch {
	case len(e.Headers) == 0:
		e.Headers = f.headers
	case len(f.headers) > 0:
		own, mark := splitMark(e)
		e.Headers = slices.Concat(own, f.headers, mark)
	}
	size := len(e.Data) + headerBytes(e.Headers)
	if !f.current.fits(size) {
		f.handOver()
	}
	f.current.add(e, number, size)
	if d, ok := f.in.(*recordDecoder); ok {
		f.current.partitions = append(f.current.partitions, d.partition)
		f.current.batches = append(f.current.batches, d.batch)
	}
}

// splitMark separates the header that marks a tombstone, which must stay the last, from the others.
func splitMark(e wpd.Entry) (others, mark []wpd.Header) {
	if !e.IsTombstone() {
		return e.Headers, nil
	}
	last := len(e.Headers) - 1
	return e.Headers[:last], e.Headers[last:]
}

func (f *feeder) stopped() bool {
	select {
	case <-f.stop:
		return true
	default:
		return false
	}
}

// handOver gives the current chunk to the appending, and begins another.
func (f *feeder) handOver() {
	if len(f.current.entries) == 0 {
		return
	}
	select {
	case f.chunks <- f.current:
	case <-f.stop:
		f.current.reset()
		return
	}
	select {
	case f.current = <-f.free:
	default:
		f.current = &chunk{}
	}
}

// announcedReader calls before whenever it is about to read, since that may
// take any time.
type announcedReader struct {
	r      io.Reader
	before func()
}

func (a *announcedReader) Read(p []byte) (int, error) {
	a.before()
	return a.r.Read(p)
}
