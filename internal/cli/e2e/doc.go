// Package e2e tests wpd append, read, tail, log, cluster and doctor. It has only tests. Most other commands are
// tested in cmd/wpd. Each test binary that holds a node takes seconds to link, so a command's own package keeps
// only the tests of its unexported logic.
package e2e
