//go:build linux || darwin

package blobstore

import (
	"syscall"

	"golang.org/x/sys/unix"
)

const unsentBytesMax = 128 << 10

// limitUnsent bounds the bytes that a socket holds and has not sent yet. Those on the way are not bounded, so neither
// is the rate. The system would otherwise take megabytes at once, and an upload on a slow link would look finished
// and then silent: it would be hedged, and time out.
func limitUnsent(_, _ string, conn syscall.RawConn) error {
	return conn.Control(func(fd uintptr) {
		// Some sandboxes lack the option, and the connection works without it.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytesMax)
	})
}
