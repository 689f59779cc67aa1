package health

import (
	"context"
	"errors"
)

// ErrWrongNode is matched by the error of a call of rpc/peer that another node has refused.
var ErrWrongNode = errors.New("wrong node")

type calleeKey struct{}

// WithCallee names the node that the calls of rpc/peer under ctx are meant for. Any other node refuses them.
// An address is not enough: it may have passed to another node, or its host name may still resolve to the place
// where another node runs now.
func WithCallee(ctx context.Context, identity string) context.Context {
	return context.WithValue(ctx, calleeKey{}, identity)
}

// CalleeOf returns the identity that WithCallee has set, or "".
func CalleeOf(ctx context.Context) string {
	identity, _ := ctx.Value(calleeKey{}).(string)
	return identity
}
