//go:build linux || darwin

package drivers

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// limitUnsent bounds the bytes that a socket has not sent yet. Those on the way are not bounded.
func limitUnsent(conn net.Conn, bytes int) error {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return errors.ErrUnsupported
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var errSet error
	err = socket.Control(func(fd uintptr) {
		errSet = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
	return errors.Join(err, errSet)
}
