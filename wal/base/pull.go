package base

import (
	"context"
	"io"
	"iter"

	"github.com/wpd-io/wpd/fragment"
)

// Pull returns the Pieces of a base that is read without a node. unpack returns the LSN and the data of an entry.
func Pull[E any](entries iter.Seq2[E, error], unpack func(E) (fragment.LSN, []byte)) Pieces {
	next, stop := iter.Pull2(entries)
	return pulled[E]{next: next, stop: stop, unpack: unpack}
}

type pulled[E any] struct {
	next   func() (E, error, bool)
	stop   func()
	unpack func(E) (fragment.LSN, []byte)
}

func (p pulled[E]) Next(context.Context) (fragment.LSN, []byte, error) {
	e, err, more := p.next()
	if !more {
		err = io.EOF
	}
	lsn, data := p.unpack(e)
	return lsn, data, err
}

func (p pulled[E]) Close() error {
	p.stop()
	return nil
}
