package node_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// inTurns measures a plain and an encrypted case once per operation, and reports the medians.
func inTurns(b *testing.B, unit string, measure func(encrypt bool) float64) {
	var plain, encrypted, ratios []float64
	for i := 0; b.Loop(); i++ {
		got := make(map[bool]float64)
		for _, encrypt := range []bool{i%2 == 0, i%2 != 0} {
			got[encrypt] = measure(encrypt)
		}
		plain, encrypted, ratios = append(plain, got[false]), append(encrypted, got[true]), append(ratios, got[true]/got[false])
	}
	for name, all := range map[string][]float64{"plain-" + unit: plain, "encrypted-" + unit: encrypted, "encrypted/plain": ratios} {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], name)
	}
	b.ReportMetric(0, "ns/op")
}

// BenchmarkEncryption compares an encrypted log with a plain one on the same node, over gRPC.
func BenchmarkEncryption(b *testing.B) {
	const roundBytes = 32 << 20
	open := func(b *testing.B) (logs map[bool]*wpd.Log, writers map[bool]*wpd.Writer) {
		n, err := node.Open(b.Context(), node.Config{
			Bucket: "file://" + b.TempDir(), DataDir: b.TempDir(), Listen: "127.0.0.1:0",
			Encryption: node.EncryptionConfig{KeyStore: "file://" + b.TempDir(), MasterKey: []byte(rand.Text() + "123456")},
		})
		require.NoError(b, err)
		b.Cleanup(func() { require.NoError(b, n.Close()) })
		client, err := wpd.Dial(b.Context(), n.Addr().String())
		require.NoError(b, err)
		b.Cleanup(func() { require.NoError(b, client.Close()) })
		logs, writers = make(map[bool]*wpd.Log), make(map[bool]*wpd.Writer)
		for _, encrypt := range []bool{false, true} {
			logs[encrypt], err = client.Create(b.Context(), fmt.Sprint(encrypt), wpd.LogConfig{Encrypt: encrypt})
			require.NoError(b, err)
			writers[encrypt], err = logs[encrypt].Writer(b.Context())
			require.NoError(b, err)
		}
		return logs, writers
	}
	rate := func(f func()) float64 {
		began := time.Now()
		f()
		return roundBytes / 1e6 / time.Since(began).Seconds()
	}
	for _, size := range []int{1 << 10, 64 << 10} {
		entry := wpd.Entry{Data: make([]byte, size)}
		rand.Read(entry.Data)
		write := func(b *testing.B, w *wpd.Writer) {
			for range roundBytes / size {
				w.AppendAsync(b.Context(), entry)
			}
			require.NoError(b, w.Flush(b.Context()))
		}
		b.Run(fmt.Sprintf("append/%dKiB", size>>10), func(b *testing.B) {
			_, writers := open(b)
			inTurns(b, "MB/s", func(encrypt bool) float64 { return rate(func() { write(b, writers[encrypt]) }) })
		})
		b.Run(fmt.Sprintf("read/%dKiB", size>>10), func(b *testing.B) {
			logs, writers := open(b)
			for _, w := range writers {
				write(b, w)
			}
			inTurns(b, "MB/s", func(encrypt bool) float64 {
				return rate(func() {
					r, err := logs[encrypt].Reader(b.Context(), wpd.Earliest)
					for err == nil {
						_, err = r.NextBatch(b.Context())
					}
					require.ErrorIs(b, err, io.EOF)
					require.EqualValues(b, roundBytes/size+1, r.Position())
					require.NoError(b, r.Close())
				})
			})
		})
	}
	b.Run("one", func(b *testing.B) {
		_, writers := open(b)
		inTurns(b, "p50-µs", func(encrypt bool) float64 {
			took := make([]time.Duration, 101)
			for i := range took {
				began := time.Now()
				_, err := writers[encrypt].Append(b.Context(), pathEntry)
				took[i] = time.Since(began)
				require.NoError(b, err)
			}
			slices.Sort(took)
			return took[len(took)/2].Seconds() * 1e6
		})
	})
}

// BenchmarkEncryptedTakeover kills the writer of 10,000 logs, and measures until each has taken an append again.
func BenchmarkEncryptedTakeover(b *testing.B) {
	const logs = 10_000
	defer time.Sleep(10 * time.Second) // probes of the gossip outlive a cluster
	inTurns(b, "s", func(encrypt bool) (seconds float64) {
		round := &benchRound{B: b}
		defer round.end()
		c := testcluster.New(round, 3, testcluster.WithEncryption(), testcluster.WithConfig(func(_ int, c *node.Config) { c.Cluster.Zone = c.Name }))
		victim, client := c.Node(2).Name, c.Node(0).Client()
		writers := make([]*wpd.Writer, logs)
		each := func(f func(i int) error) {
			var g errgroup.Group
			g.SetLimit(256)
			for i := range logs {
				g.Go(func() error { return f(i) })
			}
			require.NoError(b, g.Wait())
		}
		appendOne := func(i int) error {
			_, err := writers[i].Append(b.Context(), []byte("entry"))
			return err
		}
		each(func(i int) error {
			log, err := client.Create(b.Context(), fmt.Sprint("log-", i), wpd.LogConfig{Encrypt: encrypt, Zone: victim})
			if err == nil {
				writers[i], err = log.Writer(b.Context())
			}
			if err != nil {
				return err
			}
			return appendOne(i)
		})
		for i := 0; i < logs; i += 100 {
			require.Equal(b, 2, c.Writer(fmt.Sprint("log-", i)))
		}
		c.Kill(2)
		began := time.Now()
		each(appendOne)
		seconds = time.Since(began).Seconds()
		each(func(i int) error { return writers[i].Close() })
		return seconds
	})
}

// benchRound ends a cluster before the benchmark does.
type benchRound struct {
	*testing.B
	cleanups []func()
}

func (r *benchRound) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func (r *benchRound) end() {
	for _, f := range slices.Backward(r.cleanups) {
		f()
	}
}
