package router

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// CloseLog implements logservice.Appends. The log's writer gets a post without entries, as from the HTTP API.
func (s *Router) CloseLog(ctx context.Context, log fragment.LogID, g fragment.Generation) (fragment.LSN, error) {
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	result, err := s.streams.Do(ctx, streams.Request{Log: log, Post: &streams.Post{Close: true, Generation: g}})
	if errors.Is(err, api.ErrMoved) {
		err = fmt.Errorf("%w: close log %d: %v", api.ErrUnavailable, log, err)
	}
	return result.Tail, s.Explain(err)
}
