package largevalue

import (
	"fmt"
	"io"

	"github.com/wpd-io/wpd/wal/api"
)

// Limit returns a reader of r that fails with an *api.LimitError in place of the bytes beyond limit.
// If r can tell how many bytes it has left, as a file can, Limit itself returns that error.
func Limit(r io.Reader, limit int64) (io.Reader, error) {
	size, err := sizeLeft(r)
	if err != nil {
		return nil, fmt.Errorf("find the size of the value: %w", err)
	}
	if size > limit {
		return nil, tooLarge(size, limit)
	}
	return &limited{r: r, limit: limit}, nil
}

// sizeLeft returns 0 if the size is unknown.
func sizeLeft(r io.Reader) (int64, error) {
	switch r := r.(type) {
	case interface{ Len() int }:
		return int64(r.Len()), nil
	case io.Seeker:
		at, err := r.Seek(0, io.SeekCurrent)
		if err != nil {
			return 0, nil // for example a pipe
		}
		end, err := r.Seek(0, io.SeekEnd)
		if err != nil {
			return 0, nil // for example a file in /proc
		}
		_, err = r.Seek(at, io.SeekStart)
		return end - at, err
	}
	return 0, nil
}

type limited struct {
	r     io.Reader
	read  int64
	limit int64
}

func (l *limited) Read(p []byte) (int, error) {
	n, err := l.r.Read(p)
	l.read += int64(n)
	if l.read > l.limit {
		return 0, tooLarge(l.read, l.limit)
	}
	return n, err
}

func tooLarge(size, limit int64) error {
	return &api.LimitError{What: "value bytes", Limit: uint64(limit), Value: uint64(size)}
}
