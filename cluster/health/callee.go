package health

import "errors"

// ErrWrongNode is matched by the error of a call of rpc/peer that another node has refused.
var ErrWrongNode = errors.New("wrong node")

// Callee is the node that a call of rpc/peer is meant for. Any other node refuses the call. An address is not
// enough: it may have passed to another node, or its host name may still resolve to the place where another node runs.
type Callee struct {
	Identity string // empty: any node may serve the call
	Addr     string // of its gRPC listener
}
