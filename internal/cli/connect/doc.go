// Package connect defines the flags that select a service (--addr, or --bucket
// with --data-dir) and opens it: a connection to a server, or a node embedded
// in the command's own process.
package connect
