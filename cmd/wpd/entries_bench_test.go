package main

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
)

// lineCounter counts the lines that are written to it.
type lineCounter int

func (n *lineCounter) Write(b []byte) (int, error) {
	*n += lineCounter(bytes.Count(b, []byte("\n")))
	return len(b), nil
}

// BenchmarkEntries reads a log of 1 KiB JSON entries by GET /v1/entries and by wpd read -o json,
// over the loopback. They take turns, and the median of the rounds' ratios counts. Run it with -benchtime 1x.
func BenchmarkEntries(b *testing.B) {
	const entries, size, rounds = 128 << 10, 1024, 5
	dir, ctx := b.TempDir(), b.Context()
	n, err := node.Open(ctx, node.Config{
		Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"),
		Listen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0", HTTPAPI: node.HTTPAPIConfig{Enabled: true},
	})
	require.NoError(b, err)
	defer n.Close()
	log, err := n.Client().Create(ctx, "requests", wpd.LogConfig{})
	require.NoError(b, err)
	w, err := log.Writer(ctx)
	require.NoError(b, err)
	for from := 0; from < entries; from += 512 {
		var batch []wpd.Entry
		for i := range 512 {
			batch = append(batch, requestEntry(from+i, size))
		}
		_, err := w.AppendBatch(ctx, batch)
		require.NoError(b, err)
	}
	require.NoError(b, w.Close())

	get := func(gzip bool) func(io.Writer) {
		client := &http.Client{Transport: &http.Transport{DisableCompression: !gzip, DisableKeepAlives: true}}
		return func(out io.Writer) {
			response, err := client.Get("http://" + n.HTTPAddr().String() + "/v1/entries/requests")
			require.NoError(b, err)
			defer response.Body.Close()
			require.Equal(b, gzip, response.Uncompressed)
			_, err = io.Copy(out, response.Body)
			require.NoError(b, err)
		}
	}
	command := func(out io.Writer) {
		cmd := exec.Command(os.Args[0], "read", "requests", "-o", "json", "--addr", n.Addr().String())
		cmd.Stdout = out
		require.NoError(b, cmd.Run())
	}
	rate := func(read func(io.Writer)) float64 {
		var lines lineCounter
		began := time.Now()
		read(&lines)
		require.EqualValues(b, entries, lines)
		return entries * size / 1e6 / time.Since(began).Seconds()
	}
	results := map[string][]float64{}
	for range rounds {
		plain, cli, gzipped := rate(get(false)), rate(command), rate(get(true))
		for unit, v := range map[string]float64{"http-MB/s": plain, "read-MB/s": cli, "gzip-MB/s": gzipped, "ratio": plain / cli} {
			results[unit] = append(results[unit], v)
		}
	}
	for unit, all := range results {
		slices.Sort(all)
		b.ReportMetric(all[rounds/2], unit)
	}
}
