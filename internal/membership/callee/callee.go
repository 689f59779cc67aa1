// Package callee says which node a call to an address is meant for. An address alone does not: it may have passed to
// another node, or its host name may still resolve to the place where another node runs now.
package callee

import (
	"context"
	"errors"
)

// ErrWrongNode is matched by the error of a call of rpc/peer that another node has refused.
var ErrWrongNode = errors.New("wrong node")

type key struct{}

// With names the node that the calls of rpc/peer under ctx are meant for. Any other node refuses them.
func With(ctx context.Context, identity string) context.Context {
	return context.WithValue(ctx, key{}, identity)
}

// From returns the identity that With has set, or "".
func From(ctx context.Context) string {
	identity, _ := ctx.Value(key{}).(string)
	return identity
}
