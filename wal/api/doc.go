// Package api has the values of the log service: its requests, its responses, and
// every error that passes between a program and a node. Package logservice has the calls,
// and package wpd exposes both to users.
//
// An append has one of three outcomes:
//
//   - Acknowledged: the error is nil, and the entries are durable.
//   - Unknown: the error matches ErrUncertain.
//   - Refused: any other error. The entries are not in the log and never will be,
//     except after ErrMoved, which asks the caller to send the identical batch again.
package api
