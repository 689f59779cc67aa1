// Package e2e tests the gRPC and HTTP servers on whole nodes. It has only tests, which share a package
// because each test binary with a node takes seconds to link. A file's name begins with its subject:
//
//   - auth: tokens, quotas and the audit log.
//   - http, console: the HTTP API and the console.
//   - cursors, filter, feed, stream: cursors, filtered reads, the slices that a feed carries, and streams.
//   - resolve: one table of how each call answers for a missing or deleted log, a stale id and a stale incarnation.
//   - monitoring: the alerts and the dashboard in deploy, against the metrics that nodes export.
package e2e
