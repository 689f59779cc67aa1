package clienttest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

// This file uses nothing of tracing, so that it can also measure a commit that has none.

// BenchmarkOff appends entries of 16 bytes to a bucket in memory, where the cost of a batch shows most.
func BenchmarkOff(b *testing.B) { benchAppends(b, node.Config{}, func(*wpd.Client) {}) }

func benchAppends(b *testing.B, config node.Config, prepare func(*wpd.Client)) {
	config.Bucket, config.Listen = "mem://", "127.0.0.1:0"
	open := func(b *testing.B, dial bool) *wpd.Writer {
		n, err := node.Open(b.Context(), config)
		require.NoError(b, err)
		b.Cleanup(func() { require.NoError(b, n.Close()) })
		client := n.Client()
		if dial {
			client, err = wpd.Dial(b.Context(), n.Addr().String())
			require.NoError(b, err)
			b.Cleanup(func() { require.NoError(b, client.Close()) })
			prepare(client)
		}
		log, err := client.Create(b.Context(), "log", wpd.LogConfig{})
		require.NoError(b, err)
		w, err := log.Writer(b.Context())
		require.NoError(b, err)
		b.ReportAllocs()
		return w
	}
	data := make([]byte, 16)
	oneAtATime := func(dial bool) func(*testing.B) {
		return func(b *testing.B) {
			w := open(b, dial)
			for b.Loop() {
				if _, err := w.Append(b.Context(), data); err != nil {
					b.Fatal(err)
				}
			}
		}
	}
	b.Run("embedded", oneAtATime(false))
	b.Run("loopback", oneAtATime(true))
	b.Run("bulk", func(b *testing.B) {
		w, ctx := open(b, true), b.Context()
		for b.Loop() {
			for range 100 {
				w.AppendAsync(ctx, wpd.Entry{Data: data})
			}
		}
		require.NoError(b, w.Flush(ctx))
	})
}
