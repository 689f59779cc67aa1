//go:build !linux

package readcmd

import "os"

// memoryFile is temporaryFile on these systems.
func memoryFile() (*os.File, error) { return temporaryFile() }
