// Package nodestate lets package testcluster look at a node's metadata, without adding to the
// node's public API.
package nodestate

import "github.com/wpd-io/wpd/fsm"

// View calls f with the metadata that a *node.Node has applied, under the rules of
// cluster.Member.View. It asks no other node. Package node sets it.
var View func(node any, f func(*fsm.State))
