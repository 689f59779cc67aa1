package drivers

import (
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestSocketTakesLittleMoreThanItSends(t *testing.T) {
	store, err := net.Listen("tcp", "127.0.0.1:0") // it reads nothing
	require.NoError(t, err)
	defer store.Close()
	conn, err := newTransport().http.DialContext(t.Context(), "tcp", store.Addr().String())
	require.NoError(t, err)
	defer conn.Close()

	body := make([]byte, 32<<20)
	for taken := 0; taken == 0; {
		require.NoError(t, conn.SetWriteDeadline(time.Now().Add(50*time.Millisecond)))
		taken, err = conn.Write(body)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	}
	socket, err := conn.(*boundedConn).Conn.(*net.TCPConn).SyscallConn()
	require.NoError(t, err)
	var unsent int
	require.NoError(t, socket.Control(func(fd uintptr) { unsent, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQNSD) }))
	if err != nil {
		t.Skipf("this kernel does not report unsent bytes: %v", err)
	}
	require.LessOrEqual(t, unsent, 2*unsentBytesMax)
}

func TestOnlyAFastConnectionLosesItsBound(t *testing.T) {
	for rate, fast := range map[int]bool{1e6: false, 5e6: false, 20e6: true} {
		bubble.Test(t, func(t *testing.T) {
			const piece = 32 << 10
			var conn boundedConn
			proven := false
			for range 1000 {
				time.Sleep(piece * time.Second / time.Duration(rate))
				proven = conn.provesFast(piece) || proven
			}
			require.Equal(t, fast, proven, "%d bytes a second", rate)
		})
	}
}
