package node_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

// BenchmarkFork forks a log of 200 extents on a local disk. Each start of the node adds one.
func BenchmarkFork(b *testing.B) {
	const extents = 200
	ctx, config := b.Context(), node.Config{Bucket: "file://" + b.TempDir(), DataDir: b.TempDir()}
	var log *wpd.Log
	for i := range extents {
		n, err := node.Open(ctx, config)
		require.NoError(b, err)
		if i == 0 {
			_, err = n.Client().Create(ctx, "source", wpd.LogConfig{})
			require.NoError(b, err)
		}
		log, err = n.Client().Log(ctx, "source")
		require.NoError(b, err)
		w, err := log.Writer(ctx)
		require.NoError(b, err)
		_, err = w.Append(ctx, make([]byte, 512<<10))
		require.NoError(b, err)
		require.NoError(b, w.Close())
		if i < extents-1 {
			require.NoError(b, n.Close())
		} else {
			b.Cleanup(func() { require.NoError(b, n.Close()) })
		}
	}
	for i := 0; b.Loop(); i++ {
		_, err := log.Fork(ctx, fmt.Sprint("fork-", i), wpd.ForkOptions{})
		require.NoError(b, err)
	}
}
