package storecall

import (
	"context"
	"io"
	"sync"
)

// Progress connects one request to a store with the code that moves its bytes. That is usually an HTTP transport, and
// the SDK in front of it passes nothing on but the context. All fields may be zero.
type Progress struct {
	// Moved is called for each piece of a body that is sent or received. Sent bytes count when the connection has taken
	// them, which may be long before they arrive. Some drivers never call it. It may be called concurrently, and must
	// not block.
	Moved func(bytes int)

	// Arrived is the [Read.Seen] of a read.
	Arrived func(data []byte)

	// Sending counts the request's bodies that the transport may still read.
	Sending *sync.WaitGroup

	// NewConnection makes the request first close the idle connections to the store. It is for the repeat of a request
	// that got no answer: a gateway that has forgotten one idle connection has forgotten the others too.
	NewConnection bool
}

type progressKey struct{}

// WithProgress returns the context for a request. p replaces the Progress that ctx has.
func WithProgress(ctx context.Context, p Progress) context.Context {
	return context.WithValue(ctx, progressKey{}, p)
}

// ProgressOf returns what [WithProgress] was given, or the zero Progress.
func ProgressOf(ctx context.Context) Progress {
	p, _ := ctx.Value(progressKey{}).(Progress)
	return p
}

// WithNewConnection sets [Progress.NewConnection].
func WithNewConnection(ctx context.Context) context.Context {
	p := ProgressOf(ctx)
	p.NewConnection = true
	return WithProgress(ctx, p)
}

// stepBytes is how much is read between callbacks. It is small enough to stay in the CPU's caches, and large enough
// that the system call is negligible.
const stepBytes = 256 << 10

// ReadFull is io.ReadFull, and reports its progress to [Progress.Arrived].
func ReadFull(ctx context.Context, r io.Reader, data []byte) (n int, err error) {
	arrived := ProgressOf(ctx).Arrived
	if arrived == nil {
		return io.ReadFull(r, data)
	}
	for n < len(data) && err == nil {
		var m int
		m, err = io.ReadFull(r, data[n:min(n+stepBytes, len(data))])
		if n += m; m > 0 {
			arrived(data[:n])
		}
	}
	if err == io.EOF && n > 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}
