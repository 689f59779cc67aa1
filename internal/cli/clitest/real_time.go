package clitest

import (
	"testing"

	"github.com/wpd-io/wpd/node"
)

// OnRealTime returns a world without flags, on the system's clock and network.
func OnRealTime(t *testing.T) *World { return &World{T: t} }

// ServerWorld is [World.NewServer] on real time.
func ServerWorld(t *testing.T) *World { return OnRealTime(t).NewServer() }

// EmbeddedWorld is [World.NewEmbedded] on real time.
func EmbeddedWorld(t *testing.T, dir string) *World { return OnRealTime(t).NewEmbedded(dir) }

// BenchServer is a server in this process, with metrics; clients may measure
// its bucket if that is allowed.
func BenchServer(t *testing.T, allowed bool) *World {
	return OnRealTime(t).Serve(node.Config{HTTPListen: "127.0.0.1:0", AllowBench: allowed, Version: "v1.2.3", Commit: "deadbeef"})
}

// RealWorlds is Worlds on real time.
func RealWorlds(t *testing.T, test func(t *testing.T, w *World)) {
	t.Parallel()
	t.Run("embedded", func(t *testing.T) {
		t.Parallel()
		test(t, EmbeddedWorld(t, t.TempDir()))
	})
	t.Run("server", func(t *testing.T) {
		t.Parallel()
		test(t, ServerWorld(t))
	})
}
