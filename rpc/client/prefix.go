package client

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/internal/contract/prefixread"
)

// ReadPrefix implements prefixread.Reader.
func (s calls) ReadPrefix(context.Context, prefixread.Request) (prefixread.Stream, error) {
	return nil, errors.ErrUnsupported
}
