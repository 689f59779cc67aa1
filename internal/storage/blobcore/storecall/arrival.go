package storecall

import (
	"context"
	"io"
)

// stepBytes is how much is read between callbacks. It is small enough to stay in the CPU's caches, and large enough
// that the system call is negligible.
const stepBytes = 256 << 10

type arrivalKey struct{}

// WithArrival returns a context in which reads call seen with all bytes of an object received so far, whenever more arrive. A
// retried read starts over in a new buffer.
func WithArrival(ctx context.Context, seen func(data []byte)) context.Context {
	return context.WithValue(ctx, arrivalKey{}, seen)
}

// WithoutArrival returns a context in which reads call no callback.
func WithoutArrival(ctx context.Context) context.Context {
	return context.WithValue(ctx, arrivalKey{}, nil)
}

// ReadFull is io.ReadFull, and reports its progress to the callback of WithArrival.
func ReadFull(ctx context.Context, r io.Reader, data []byte) (n int, err error) {
	seen, ok := ctx.Value(arrivalKey{}).(func(data []byte))
	if !ok {
		return io.ReadFull(r, data)
	}
	for n < len(data) && err == nil {
		var m int
		m, err = io.ReadFull(r, data[n:min(n+stepBytes, len(data))])
		if n += m; m > 0 {
			seen(data[:n])
		}
	}
	if err == io.EOF && n > 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}
