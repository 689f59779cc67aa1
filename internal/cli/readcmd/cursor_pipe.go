package readcmd

import (
	"bufio"
	"context"
	"io"
	"sort"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// The pauses between two looks at a pipe that must become empty. No system call waits for that.
const (
	drainPauseMin = 100 * time.Microsecond
	drainPauseMax = 20 * time.Millisecond
)

// pipeGauge looks into a pipe from its writing end.
type pipeGauge interface {
	// unread returns the bytes in the pipe, also after its reader has closed it.
	unread() (int, error)
	readerIsGone() bool
}

// cursorPipe is the stdout of a read with a cursor, if that is a pipe. A write to a pipe succeeds
// before its reader has seen anything, so cursorPipe finds out which entries have left it.
// A nil *cursorPipe stands for any other output, which an entry has left once it is written.
type cursorPipe struct {
	out     io.Writer
	gauge   pipeGauge
	buffer  *bufio.Writer // in front of the pipe
	written atomic.Int64
	noted   []entryEnd // not published yet

	mu     sync.Mutex
	inside []entryEnd // the entries that had not left the pipe at the last look
	left   wpd.LSN    // after the last entry that has left it; 0: none has
}

// entryEnd says after how many bytes of the output an entry ends.
type entryEnd struct {
	offset int64
	lsn    wpd.LSN
}

// newCursorPipe puts a cursorPipe between an empty buffer and out. It returns nil if it cannot look into out.
func newCursorPipe(buffer *bufio.Writer, out io.Writer) *cursorPipe {
	gauge := gaugeOf(out)
	if gauge == nil {
		return nil
	}
	p := &cursorPipe{out: out, gauge: gauge, buffer: buffer}
	buffer.Reset(p)
	return p
}

func (p *cursorPipe) Write(b []byte) (int, error) {
	n, err := p.out.Write(b)
	p.written.Add(int64(n))
	return n, err
}

// note says that the buffer has got the last byte of an entry. Only the goroutine that writes may call it.
func (p *cursorPipe) note(lsn wpd.LSN) {
	if p == nil {
		return
	}
	p.noted = append(p.noted, entryEnd{offset: p.written.Load() + int64(p.buffer.Buffered()), lsn: lsn})
}

// publish makes the noted entries count for limit. Only the goroutine that writes may call it.
func (p *cursorPipe) publish() error {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inside = append(p.inside, p.noted...)
	p.noted = p.noted[:0]
	return p.look()
}

// look forgets the entries that have left the pipe. p.mu is held.
func (p *cursorPipe) look() error {
	written := p.written.Load() // first, so that a concurrent write or another process's bytes can only lower the result
	unread, err := p.gauge.unread()
	if err != nil {
		return err
	}
	taken := written - int64(unread)
	n := sort.Search(len(p.inside), func(i int) bool { return p.inside[i].offset > taken })
	if n > 0 {
		p.left = p.inside[n-1].lsn + 1
		p.inside = p.inside[:copy(p.inside, p.inside[n:])]
	}
	return nil
}

// limit returns how far the cursor may move if all entries before done are published.
func (p *cursorPipe) limit(done wpd.LSN) (next wpd.LSN, empty bool, _ error) {
	if p == nil {
		return done, true, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.look(); err != nil {
		return 0, false, err
	}
	if len(p.inside) > 0 {
		return p.left, false, nil
	}
	return max(done, p.left), true, nil
}

// drain waits until all published entries have left the pipe. It returns EPIPE if the reader ends before that.
func (p *cursorPipe) drain(ctx context.Context) error {
	if p == nil {
		return nil
	}
	for pause := drainPauseMin; ; pause = min(2*pause, drainPauseMax) {
		gone := p.gauge.readerIsGone() // first, because a reader may take the rest and end at any time
		if _, empty, err := p.limit(0); empty || err != nil {
			return err
		}
		if gone {
			return syscall.EPIPE
		}
		if retry.Sleep(ctx, pause) != nil {
			return context.Cause(ctx)
		}
	}
}
