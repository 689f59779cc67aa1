package httpapi

import (
	"net"

	"golang.org/x/sys/unix"
)

// limitUnsent keeps the kernel from queueing megabytes for a slow reader. They would count
// towards a container's memory, and hide the reader's progress for a long time.
func limitUnsent(c *net.TCPConn) {
	// Without the option, the connection only takes more memory.
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, pieceBytes/2)
		})
	}
}
