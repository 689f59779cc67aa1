package demo

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"math/rand/v2"
	"os"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// lineReader reads a file's lines without their newlines.
type lineReader struct {
	file   *os.File
	r      *bufio.Reader
	buf    []byte
	number int64 // of the line read last, from 1
	cut    bool  // it had no newline: the file ends without one
}

func openLines(path string) (*lineReader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return &lineReader{file: f, r: bufio.NewReaderSize(f, 256<<10)}, nil
}

func (l *lineReader) Close() error { return l.file.Close() }

// next returns the next line, which is good until the next call, or io.EOF.
func (l *lineReader) next() ([]byte, error) {
	l.buf = l.buf[:0]
	for {
		part, err := l.r.ReadSlice('\n')
		if err == nil && len(l.buf) == 0 {
			l.number++
			return part[:len(part)-1], nil
		}
		l.buf = append(l.buf, part...)
		switch {
		case err == nil:
			l.number++
			return l.buf[:len(l.buf)-1], nil
		case errors.Is(err, bufio.ErrBufferFull):
			if len(l.buf) > fragment.EntryBytesDefault {
				return nil, fmt.Errorf("line %d of %s is longer than %s, the maximum size of an entry",
					l.number+1, l.file.Name(), output.Size(fragment.EntryBytesDefault))
			}
		case !errors.Is(err, io.EOF):
			return nil, err
		case len(l.buf) == 0:
			return nil, io.EOF
		default:
			l.number++
			l.cut = true
			return l.buf, nil
		}
	}
}

// skip passes over n lines.
func (l *lineReader) skip(n int64) error {
	for l.number < n {
		if _, err := l.next(); err != nil {
			return fmt.Errorf("skip to line %d of %s: %w", n+1, l.file.Name(), err)
		}
	}
	return nil
}

// source is the file of a demo.
type source struct {
	path  string
	from  string // what it is, for people
	lines int64
	bytes int64
	cut   bool // it ends without a newline
	sum   []byte
}

// scanSource counts a file's lines, and sums it up.
func scanSource(path, from string) (*source, error) {
	r, err := openLines(path)
	if err != nil {
		return nil, err
	}
	defer r.Close() //nolint:errcheck // nothing was written
	s := &source{path: path, from: from}
	sum := sha256.New()
	for {
		line, err := r.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		s.bytes += int64(len(line)) + 1
		hashLine(sum, line)
	}
	s.lines, s.cut, s.sum = r.number, r.cut, sum.Sum(nil)
	if s.cut {
		s.bytes--
	}
	return s, nil
}

// hashLine adds a line, and the end of it, to a sum.
func hashLine(h hash.Hash, line []byte) {
	h.Write(line)
	h.Write(newline)
}

var newline = []byte{'\n'}

// makeSource writes a web server's access log of made-up lines, the same each time.
func makeSource(ctx context.Context, path string, lines int) (err error) {
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	w, random := bufio.NewWriterSize(out, 256<<10), rand.New(rand.NewPCG(1, 1))
	pages := []string{"GET /", "GET /items/", "GET /search?page=", "POST /orders/", "PUT /users/"}
	for i := range lines {
		if err := ctx.Err(); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(w, "%d %s%d %dms\n", i+1, pages[random.IntN(len(pages))], random.IntN(1e6), random.IntN(500)); err != nil {
			return err
		}
	}
	return w.Flush()
}
