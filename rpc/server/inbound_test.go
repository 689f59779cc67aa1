package server

import (
	"io"
	"math/rand/v2"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestInbound: whatever comes in, in whatever pieces it is read, it is read once and in
// order, and however a connection ends, its large buffer is there for the next.
func TestInbound(t *testing.T) {
	s, err := New(Config{Logs: noLogs{}, ClusterID: "c"})
	require.NoError(t, err)
	want := make([]byte, 4<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	for _, aborted := range []bool{false, true} {
		here, there := net.Pipe()
		c := &conn{Conn: here, stream: here, s: s}
		go func() {
			for rest := want; len(rest) > 0; { // now much at a time, now little
				n := min(1+rand.IntN(300<<rand.IntN(11)), len(rest))
				if _, err := there.Write(rest[:n]); err != nil {
					return // it was aborted
				}
				rest = rest[n:]
			}
			_ = there.Close()
		}()
		wide, at := 0, 0
		for b := make([]byte, 20<<10); ; {
			n, err := c.in.read(c, b[:1+rand.IntN(len(b))])
			require.Equal(t, want[at:at+n], b[:n])
			at += n
			if c.in.wide != nil {
				wide++
				require.Len(t, s.wide, wideBuffers-1)
			}
			if aborted && wide > 0 {
				break
			}
			if err == io.EOF {
				require.Equal(t, len(want), at)
				break
			}
			require.NoError(t, err)
		}
		require.Positive(t, wide)
		require.NoError(t, here.Close())
		c.in.close(s)
		require.Len(t, s.wide, wideBuffers)
	}
}

// TestInboundNarrow: one that has little to say has no large buffer, and where others
// have them all, a small one does.
func TestInboundNarrow(t *testing.T) {
	s, err := New(Config{Logs: noLogs{}, ClusterID: "c"})
	require.NoError(t, err)
	here, there := net.Pipe()
	c := &conn{Conn: here, stream: here, s: s}
	b := make([]byte, 2*readBufferBytes)
	say := func(n int) {
		go func() { _, _ = there.Write(make([]byte, n)) }()
		for n > 0 {
			got, err := c.in.read(c, b)
			require.NoError(t, err)
			n -= got
		}
	}
	say(4 * readBufferBytes)
	require.NotNil(t, c.in.wide)
	say(100)
	say(100)
	require.Nil(t, c.in.wide)
	for range wideBuffers {
		<-s.wide
	}
	say(4 * readBufferBytes)
	require.Nil(t, c.in.wide)
	require.NoError(t, here.Close())
	require.NoError(t, there.Close())
}
