// Package logservice has the interfaces at which the client, the router and the front ends meet.
//
//   - [Logs] is the calls on logs. The router and the gRPC client implement it.
//   - [Service] is what a wpd.Client calls: Logs, cursors, transactions, collection and tokens.
//   - [Router] is what a front end calls: Logs, and the state of its node.
//
// All methods may be called concurrently, and each ends when its ctx does. The errors that their comments name are
// those of package api. The interfaces may change with any release.
package logservice
