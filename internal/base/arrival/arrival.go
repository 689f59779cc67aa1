// Package arrival reports data while it is being read. Like net/http/httptrace, it passes the callback in the context,
// through all layers between the caller and the read.
package arrival

import (
	"context"
	"io"
)

// stepBytes is how much is read between callbacks. It is small enough to stay in the CPU's caches, and large enough
// that the system call is negligible.
const stepBytes = 256 << 10

type key struct{}

// With returns a context in which reads call seen with all bytes of an object received so far, whenever more arrive. A
// retried read starts over in a new buffer.
func With(ctx context.Context, seen func(data []byte)) context.Context {
	return context.WithValue(ctx, key{}, seen)
}

// Without returns a context in which reads call no callback.
func Without(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, nil) }

// ReadFull is io.ReadFull, and reports its progress to the callback of With.
func ReadFull(ctx context.Context, r io.Reader, data []byte) (n int, err error) {
	seen, ok := ctx.Value(key{}).(func(data []byte))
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
