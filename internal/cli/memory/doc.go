// Package memory tunes the Go runtime of a wpd process: the soft memory limit,
// a heap ballast and huge pages. These settings apply to the whole process, so
// only commands may use this package, never a library.
package memory
