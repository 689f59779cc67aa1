package api

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// ErrKey: the node cannot get the key of an encrypted log until an operator acts. The text says
// why: the key is missing, the master key is wrong, or the node has no key store. No entry is
// lost by this, and nothing was done. It Is ErrInvalid too, which ends a call in every version of
// the client. A key store that does not answer is ErrUnavailable instead.
var ErrKey error = &sentinel{"no usable key", ErrInvalid}

// Eraser is an optional part of a Service.
type Eraser interface {
	// Erase deletes an encrypted log and destroys its key. Errors: those of Delete; ErrInvalid
	// (the log is not encrypted, or a fork needs its key); ErrKey; ErrUncertain, whose text says
	// how to finish.
	Erase(ctx context.Context, log fragment.LogID) error
}
