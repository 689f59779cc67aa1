// Package e2e tests the gRPC and HTTP servers on whole nodes. It has only tests, which share a package
// because each test binary with a node takes seconds to link.
//
// A file's name begins with its subject: auth (tokens, quotas and the audit log), http, console, cursors,
// filter (filtered reads), feed (the slices that a feed carries) or stream (the memory of a read).
package e2e
