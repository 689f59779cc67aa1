package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
)

// BenchmarkFilter measures filtered reads beside their alternatives, over the loopback. One entry
// in a hundred matches. The two sides take turns, and the median of the rounds' ratios counts.
// Run it with -benchtime 1x.
func BenchmarkFilter(b *testing.B) {
	const logBytes = 64 << 20
	dir, ctx := b.TempDir(), b.Context()
	n, err := node.Open(ctx, node.Config{Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"), Listen: "127.0.0.1:0"})
	require.NoError(b, err)
	defer n.Close()
	client, err := wpd.Dial(ctx, n.Addr().String())
	require.NoError(b, err)
	defer client.Close()

	// Each side returns how many entries it found.
	compare := func(b *testing.B, rounds int, filtered, other func() int, wantFiltered, wantOther int) {
		rate := func(read func() int, want int) float64 {
			began := time.Now()
			require.Equal(b, want, read())
			return logBytes / 1e6 / time.Since(began).Seconds()
		}
		var x, y, ratios []float64
		for i := range rounds {
			x, y = append(x, rate(filtered, wantFiltered)), append(y, rate(other, wantOther))
			ratios = append(ratios, x[i]/y[i])
		}
		for unit, all := range map[string][]float64{"filtered-MB/s": x, "other-MB/s": y, "ratio": ratios} {
			slices.Sort(all)
			b.ReportMetric(all[rounds/2], unit)
		}
	}
	for _, size := range []int{256, 1024} {
		name, entries := fmt.Sprint("requests", size), logBytes/size
		log, err := client.Create(ctx, name, wpd.LogConfig{})
		require.NoError(b, err)
		w, err := log.Writer(ctx)
		require.NoError(b, err)
		for from := 1; from <= entries; from += 512 {
			var batch []wpd.Entry
			for i := range 512 {
				batch = append(batch, requestEntry(from+i, size))
			}
			_, err := w.AppendBatch(ctx, batch)
			require.NoError(b, err)
		}
		require.NoError(b, w.Close())

		b.Run(fmt.Sprint("header/", size), func(b *testing.B) {
			read := func(opts ...wpd.ReadOption) func() int {
				return func() (found int) {
					r, err := log.Reader(ctx, wpd.Earliest, opts...)
					require.NoError(b, err)
					defer r.Close()
					for {
						batch, err := r.NextBatch(ctx)
						if errors.Is(err, io.EOF) {
							return found
						}
						require.NoError(b, err)
						found += len(batch)
					}
				}
			}
			compare(b, 11, read(wpd.Where(`headers["region"] == "eu"`)), read(), entries/100, entries)
		})
		b.Run(fmt.Sprint("json/", size), func(b *testing.B) {
			if _, err := exec.LookPath("jq"); err != nil {
				b.Skip(err)
			}
			read := func(rest string) func() int {
				return func() int {
					out, err := exec.Command("sh", "-c", `"$0" read "$1" --addr "$2" `+rest, os.Args[0], name, n.Addr().String()).Output()
					require.NoError(b, err)
					return bytes.Count(out, []byte("\n"))
				}
			}
			compare(b, 3, read(`--where 'json.status >= 500'`), read(`| jq -c 'select(.status >= 500)'`), entries/100, entries/100)
		})
	}
}

// requestEntry returns an entry with one header and size bytes of JSON: ten fields, of which a
// message takes up the rest.
func requestEntry(i, size int) wpd.Entry {
	status, region := 200, "us"
	if i%100 == 0 {
		status, region = 503, "eu"
	}
	data := fmt.Sprintf(`{"id":%d,"method":"GET","path":"/orders/%d","status":%d,"ms":%d.5,"user":{"id":%d,"name":"user%[5]d"},"tags":["web","v2"],"message":"`,
		i, i*7, status, i%900, i%5000)
	data += strings.Repeat("some words ", size/10)[:size-len(data)-2] + `"}`
	return wpd.Entry{Data: []byte(data), Headers: []wpd.Header{{Key: "region", Value: []byte(region)}}}
}
