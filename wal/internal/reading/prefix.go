package reading

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/internal/contract/prefixread"
)

// ReadPrefix implements engine.Calls.ReadPrefix.
func (s *Service) ReadPrefix(context.Context, prefixread.Request, uint64) (prefixread.Stream, error) {
	return nil, errors.ErrUnsupported
}
