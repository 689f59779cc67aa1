//go:build !linux && !darwin

package blobstore

import "syscall"

// limitUnsent does nothing: this system has no such option.
func limitUnsent(_, _ string, _ syscall.RawConn) error { return nil }
