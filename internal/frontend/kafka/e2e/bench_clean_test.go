package e2e

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
)

const (
	tableKeys            = 100_000
	keyBytes, valueBytes = 12, 100
	cleaningRuns         = "wpd_clean_runs_total"
)

func serveIn(b *testing.B, dir string, flags ...string) *daemon {
	return startCommand(b, append([]string{"serve", "--data-dir", dir + "/node", "--bucket", "file://" + dir + "/objects"}, flags...)...)
}

func (d *daemon) table(name string, compacted bool) {
	_, err := d.native.Create(d.b.Context(), name, wpd.LogConfig{Compaction: wpd.Compaction{Enabled: compacted}})
	require.NoError(d.b, err)
}

// updater returns a function that produces records whose values do not compress. The first records
// have each key once, and the others have random ones.
func (d *daemon) updater(topic string, keys int) func(records int) {
	client, source, sent := d.client(), rand.NewChaCha8([32]byte{}), 0
	check := func(_ *kgo.Record, err error) {
		if err != nil {
			d.b.Error(err)
		}
	}
	return func(records int) {
		for end := sent + records; sent < end; sent++ {
			key, b := uint64(sent), make([]byte, keyBytes+valueBytes)
			if sent >= keys {
				key = source.Uint64() % uint64(keys)
			}
			_, _ = source.Read(b[keyBytes:]) // it never fails
			client.Produce(context.Background(), &kgo.Record{Topic: topic, Key: fmt.Appendf(b[:0], "%0*d", keyBytes, key), Value: b[keyBytes:]}, check)
		}
		require.NoError(d.b, client.Flush(d.b.Context()))
	}
}

func (d *daemon) clean(removed int) {
	report, err := d.native.RunGC(d.b.Context())
	require.NoError(d.b, err)
	require.EqualValues(d.b, removed, report.RemovedEntries)
}

func bytesBelow(b *testing.B, dir string) (sum float64) {
	require.NoError(b, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			sum += float64(info.Size())
		}
		return err
	}))
	return sum
}

// BenchmarkCleanedTable compares a cleaned topic with one that only ever had the live records.
func BenchmarkCleanedTable(b *testing.B) {
	const updates = 10_000_000
	dir := b.TempDir()
	d := serveIn(b, dir, "--gc-interval", "0")
	d.table("cleaned", true)
	d.updater("cleaned", tableKeys)(updates)
	b.ReportMetric(seconds(func() { d.clean(updates - tableKeys) }), "gc-s")
	b.ReportMetric(bytesBelow(b, filepath.Join(dir, "objects"))/(tableKeys*(keyBytes+valueBytes)), "bucket/live")
	d.table("live", false)
	d.updater("live", tableKeys)(tableKeys)
	d.clean(0)

	cold := func(read func(string), name string) func(int) float64 {
		return func(int) float64 {
			d.stop()
			d = serveIn(b, dir, "--gc-interval", "0")
			return 1000 * seconds(func() { read(name) })
		}
	}
	native := func(name string) {
		log, err := d.native.Log(b.Context(), name)
		require.NoError(b, err)
		require.NoError(b, readAll(b.Context(), log, tableKeys))
	}
	kafka := func(name string) {
		client := d.client(kgo.ConsumeTopics(name))
		defer client.Close()
		for n := 0; n < tableKeys; {
			fetches := client.PollFetches(b.Context())
			require.NoError(b, fetches.Err())
			n += fetches.NumRecords()
		}
	}
	inTurns(b, "go-ms", cold(native, "cleaned"), cold(native, "live"))
	inTurns(b, "kafka-ms", cold(kafka, "cleaned"), cold(kafka, "live"))
}

// BenchmarkCleaningSteadily leaves cleaning to the background. A second stands for the default
// interval, and the updates of four seconds are as large as the table.
func BenchmarkCleaningSteadily(b *testing.B) {
	d := serveIn(b, b.TempDir(), "--gc-interval", "1s", "--cut-age", "1s", "--compaction-delay", "6s")
	d.table("t", true)
	update, pace := d.updater("t", tableKeys), time.Tick(40*time.Millisecond)
	update(tableKeys)
	until := func(runs float64) (appended, byCleaner, inAll float64) {
		for d.metric(cleaningRuns) < runs {
			<-pace
			update(tableKeys / 100)
		}
		return d.metric(`wpd_kafka_bytes_total\{direction="received"\}`), d.metric("wpd_clean_written_bytes_total"), d.metric(`wpd_blobstore_bytes_total\{op="create"\}`)
	}
	a0, c0, all0 := until(2)
	a, c, all := until(8)
	b.ReportMetric((c-c0)/(a-a0), "cleaner/appended")
	b.ReportMetric((all-all0)/(a-a0)-1, "rewritten/appended")
}

// BenchmarkCleaningManyKeys has each key twice on average.
func BenchmarkCleaningManyKeys(b *testing.B) {
	const mapKeys = 393_216 // at this memory limit
	var d *daemon
	took := func(keys int) float64 {
		d = serveIn(b, b.TempDir(), "--gc-interval", "0", "--memory-limit", "256MiB", "--compaction-rate", "0")
		d.table("t", true)
		d.updater("t", keys)(2 * keys)
		return seconds(func() { d.clean(keys) })
	}
	few := median([]float64{took(mapKeys), took(mapKeys), took(mapKeys)})
	many := took(10 * mapKeys)
	b.ReportMetric(many, "gc-s")
	b.ReportMetric(many/few, "time-ratio")
	d.reportPeakRSS()
}

// BenchmarkCleaningBesideAppends makes 500 appends a second to a log while that is cleaned, and as many afterwards.
func BenchmarkCleaningBesideAppends(b *testing.B) {
	const keys = 5 * tableKeys
	d := serveIn(b, b.TempDir(), "--gc-interval", "0")
	_, w := d.writer("t", wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true}})
	update := d.updater("t", keys)
	update(keys)
	var times []float64
	p99 := func(more func() bool) float64 {
		times = nil
		for pace := time.Tick(2 * time.Millisecond); more(); <-pace {
			times = append(times, 1000*seconds(func() {
				_, err := w.Append(b.Context(), payload)
				require.NoError(b, err)
			}))
		}
		slices.Sort(times)
		return times[len(times)*99/100]
	}
	inTurns(b, "p99-ms", func(round int) float64 {
		update(2 * keys)
		done := make(chan error, 1)
		go func() {
			_, err := d.native.RunGC(b.Context())
			done <- err
		}()
		ms := p99(func() bool { return len(done) == 0 })
		require.NoError(b, <-done)
		require.EqualValues(b, round+1, d.metric(cleaningRuns))
		return ms
	}, func(int) float64 {
		n := len(times)
		return p99(func() bool { return len(times) < n })
	})
}
