package cluster_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
)

// BenchmarkSecurity compares a node with TLS and a token to a plain one. Both run in
// this process, on temporary directories, and take turns. Each iteration is one
// round, and each metric is the median of the rounds' ratios of secured to plain.
func BenchmarkSecurity(b *testing.B) {
	for _, size := range []int{1 << 10, 64 << 10} {
		b.Run(fmt.Sprintf("%dKiB", size>>10), func(b *testing.B) {
			compare(b, []string{"append-MB/s", "read-MB/s"}, func(log *wpd.Log, w *wpd.Writer, data []byte) []float64 {
				const bytes = 128 << 20
				start := time.Now()
				for range bytes / size {
					w.AppendAsync(b.Context(), wpd.Entry{Data: data[:size]})
				}
				require.NoError(b, w.Flush(b.Context()))
				appending, start, found := time.Since(start), time.Now(), 0
				for e, err := range log.Read(b.Context(), wpd.Earliest) {
					if found += len(e.Data); err != nil {
						b.Fatal(err)
					}
				}
				require.Equal(b, bytes, found)
				return []float64{bytes / 1e6 / appending.Seconds(), bytes / 1e6 / time.Since(start).Seconds()}
			})
		})
	}
	b.Run("one-at-a-time", func(b *testing.B) {
		compare(b, []string{"p50-µs"}, func(_ *wpd.Log, w *wpd.Writer, data []byte) []float64 {
			took := make([]float64, 300)
			for i := range took {
				start := time.Now()
				_, err := w.Append(b.Context(), data[:1<<10])
				took[i] = float64(time.Since(start).Microseconds())
				require.NoError(b, err)
			}
			return []float64{median(took)}
		})
	})
}

// compare runs measure on a new log of each node in every round. It returns one value for each unit.
func compare(b *testing.B, units []string, measure func(*wpd.Log, *wpd.Writer, []byte) []float64) {
	clients := []*wpd.Client{benchClient(b, false), benchClient(b, true)}
	data := make([]byte, 64<<10)
	rand.Read(data)
	plain, ratios := make([][]float64, len(units)), make([][]float64, len(units))
	for round := 0; b.Loop(); round++ {
		var values [2][]float64
		for _, i := range []int{round % 2, 1 - round%2} {
			log, err := clients[i].Create(b.Context(), fmt.Sprint("bench/", round), wpd.LogConfig{})
			require.NoError(b, err)
			w, err := log.Writer(b.Context())
			require.NoError(b, err)
			values[i] = measure(log, w, data)
			require.NoError(b, w.Close())
		}
		for u := range units {
			plain[u], ratios[u] = append(plain[u], values[0][u]), append(ratios[u], values[1][u]/values[0][u])
		}
	}
	b.ReportMetric(0, "ns/op")
	for u, unit := range units {
		b.ReportMetric(median(plain[u]), "plain-"+unit)
		b.ReportMetric(median(ratios[u]), "ratio-"+unit)
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// benchClient starts a node on the loopback and dials it.
func benchClient(b *testing.B, secured bool) *wpd.Client {
	dir := b.TempDir()
	at := func(file string) string { return filepath.Join(dir, file) }
	c := node.Config{Bucket: "file://" + at("objects"), DataDir: at("node"), Listen: "127.0.0.1:0"}
	if secured {
		ca, err := certs.NewAuthority(year)
		require.NoError(b, err)
		pair, err := ca.Node("n1", []string{"127.0.0.1"}, year)
		require.NoError(b, err)
		require.NoError(b, ca.Write(dir, "ca"))
		require.NoError(b, pair.Write(dir, "n1"))
		require.NoError(b, os.WriteFile(at("root.token"), []byte(rand.Text()), 0o600))
		c.TLS = node.TLSConfig{CertFile: at("n1.crt"), KeyFile: at("n1.key"), CAFile: at("ca.crt")}
		c.Auth.RootTokenFile = at("root.token")
	}
	n, err := node.Open(b.Context(), c)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, n.Close()) })
	var opts []wpd.Option
	if secured {
		_, secret, err := n.Client().CreateToken(b.Context(), "bench", wpd.TokenConfig{Allow: []string{"create,append,read:bench/*"}})
		require.NoError(b, err)
		opts = []wpd.Option{wpd.WithTLSCA(at("ca.crt")), wpd.WithToken(secret)}
	}
	client, err := wpd.Dial(b.Context(), n.Addr().String(), opts...)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, client.Close()) })
	return client
}
