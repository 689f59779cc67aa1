package errs

import "errors"

// ErrSilentNode gives the reasons for a silent node. A node binds its address at once, but serves it only when it knows its cluster.
var ErrSilentNode = errors.New("a node is silent while it waits for its first peers, starts, or is frozen")
