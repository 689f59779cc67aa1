// Package api is the contract of the log service: its requests, its responses, and
// every error that passes between a program and a node.
//
// Package wal implements it, package wpd exposes it to users, and a transport between
// the two needs nothing else. It holds only values and interfaces, and of wpd's
// packages it imports only fragment.
//
// An append has one of three outcomes:
//
//   - Acknowledged: the error is nil, and the entries are durable.
//   - Unknown: the error matches ErrUncertain.
//   - Refused: any other error. The entries are not in the log and never will be,
//     except after ErrMoved, which asks the caller to send the identical batch again.
package api
