package api

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// Eraser is an optional part of a Service.
type Eraser interface {
	// Erase deletes an encrypted log and destroys its key. Errors: those of Delete; ErrInvalid
	// (the log is not encrypted, or a fork needs its key); ErrKey; ErrUncertain, whose text says
	// how to finish.
	Erase(ctx context.Context, log fragment.LogID) error
}
