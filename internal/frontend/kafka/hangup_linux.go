package kafka

import (
	"net"

	"golang.org/x/sys/unix"
)

// hasHungUp reports whether the other end has closed or reset a socket, even if bytes remain to be read.
func hasHungUp(socket net.Conn) bool {
	tcp, ok := socket.(*net.TCPConn)
	if !ok {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return false
	}
	closed := false
	err = raw.Control(func(fd uintptr) {
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		closed = err == nil && ready > 0
	})
	return err == nil && closed
}
