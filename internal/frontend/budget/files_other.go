//go:build !unix

package budget

// OpenFilesMax returns 0: this system has no such limit.
func OpenFilesMax() int { return 0 }
