package wpd

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/wpd-io/wpd/wal/api"
)

// openProducer opens a writer's producer, at a term unless that is 0. A term is sent without Exclusive, because an
// older node ignores it, and must not fence other writers then.
func openProducer(ctx context.Context, service api.Service, r api.OpenRequest, term uint64) (api.Opened, error) {
	if term == 0 {
		return service.OpenProducer(ctx, r)
	}
	r.Exclusive = false
	if term <= math.MaxUint32 {
		r.Term = uint32(term)
	} else {
		r.Term64 = term
	}
	opened, err := service.OpenProducer(ctx, r)
	ignored := err == nil && max(opened.Term64, uint64(opened.Generation.Term())) != term
	if fenced, ok := errors.AsType[*FencedError](err); ok && fenced.What == "generation" {
		ignored = true // only an ordinary writer is refused so
	}
	switch {
	case !ignored:
		return opened, err
	case term <= math.MaxUint32:
		return api.Opened{}, fmt.Errorf("%w: the server does not know terms; ExclusiveAt needs a newer one, at feature level 4", ErrInvalid)
	}
	return api.Opened{}, fmt.Errorf("%w: the server does not know terms above 32 bits; term %d needs a newer one, at feature level 7", ErrInvalid, term)
}
