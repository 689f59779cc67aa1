// Package silence has the error by which a client tells its callers that a node takes connections, but does not answer.
package silence

import "errors"

// Err gives the reasons for a silent node. A node binds its address at once, but serves it only when it knows its cluster.
var Err = errors.New("a node is silent while it waits for its first peers, starts, or is frozen")
