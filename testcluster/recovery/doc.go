// Package recovery tests that a recovery reports exactly what was lost, and leaves a cluster
// that works. It has only tests, which run whole clusters in fake time.
package recovery
