//go:build !unix

package listenerbudget

// OpenFilesMax returns 0: this system has no such limit.
func OpenFilesMax() int { return 0 }
