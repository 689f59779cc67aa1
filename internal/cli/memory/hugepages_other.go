//go:build !linux

package memory

// preferHugePages does nothing: only Linux is asked for huge pages.
func preferHugePages(int64) {}
