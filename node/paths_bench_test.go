package node_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

// BenchmarkPaths appends and reads entries of 1 KiB, embedded and over gRPC. It uses only released
// names, so that this file can be copied into a released commit to compare with it. One operation
// is one batch, but for "bulk" and "read", where it is pathEntries entries.
func BenchmarkPaths(b *testing.B) {
	for _, via := range []string{"embedded", "grpc"} {
		b.Run(via+"/one", func(b *testing.B) { benchAppendOne(b, via, wpd.DurabilityBucket) })
		b.Run(via+"/journal", func(b *testing.B) { benchAppendOne(b, via, wpd.DurabilityJournal) })
		b.Run(via+"/bulk", func(b *testing.B) {
			_, w := openPath(b, via, wpd.DurabilityBucket)
			for b.Loop() {
				appendPathEntries(b, w)
			}
		})
		b.Run(via+"/read", func(b *testing.B) {
			log, w := openPath(b, via, wpd.DurabilityBucket)
			appendPathEntries(b, w)
			for b.Loop() {
				r, err := log.Reader(b.Context(), wpd.Earliest)
				require.NoError(b, err)
				for err == nil {
					_, err = r.NextBatch(b.Context())
				}
				require.ErrorIs(b, err, io.EOF)
				require.EqualValues(b, pathEntries+1, r.Position())
				require.NoError(b, r.Close())
			}
		})
	}
}

const pathEntries = 16 << 10

var pathEntry = make([]byte, 1<<10)

func openPath(b *testing.B, via string, durability wpd.Durability) (*wpd.Log, *wpd.Writer) {
	n, err := node.Open(b.Context(), node.Config{Bucket: "file://" + b.TempDir(), DataDir: b.TempDir(), Listen: "127.0.0.1:0", JournalCopies: 1})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, n.Close()) })
	client := n.Client()
	if via == "grpc" {
		client, err = wpd.Dial(b.Context(), n.Addr().String())
		require.NoError(b, err)
		b.Cleanup(func() { require.NoError(b, client.Close()) })
	}
	log, err := client.Create(b.Context(), "log", wpd.LogConfig{Durability: durability})
	require.NoError(b, err)
	w, err := log.Writer(b.Context())
	require.NoError(b, err)
	b.ReportAllocs()
	return log, w
}

func benchAppendOne(b *testing.B, via string, durability wpd.Durability) {
	_, w := openPath(b, via, durability)
	require.Eventually(b, func() bool { // a new node acknowledges from the bucket until its journal is open
		ack, err := w.AppendBatch(b.Context(), []wpd.Entry{{Data: pathEntry}})
		return err == nil && ack.Durability == durability
	}, time.Minute, 10*time.Millisecond)
	for b.Loop() {
		if _, err := w.Append(b.Context(), pathEntry); err != nil {
			b.Fatal(err)
		}
	}
}

func appendPathEntries(b *testing.B, w *wpd.Writer) {
	for range pathEntries {
		w.AppendAsync(b.Context(), wpd.Entry{Data: pathEntry})
	}
	require.NoError(b, w.Flush(b.Context()))
}
