package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
)

// readCase is the data of one run of BenchmarkReadFormats.
type readCase struct {
	name          string
	size          int  // of an entry's data
	keyed         bool // each entry has a key and another header
	entries       int  // of the log that is read in each format
	prefixEntries int  // of all logs under the prefix, and of the log that they are compared with
	prefixLogs    int
}

// BenchmarkReadFormats divides the times of wpd read -o json, GET /v1/entries and wpd read --prefix by that of wpd read of
// one log as text. The sides take turns over the loopback, and the median of the rounds' ratios
// counts. Run it with -benchtime 1x.
func BenchmarkReadFormats(b *testing.B) {
	for _, c := range []readCase{
		{name: "tiny", size: 20, entries: 3_000_000, prefixEntries: 600_000, prefixLogs: 1000},
		{name: "keyed", size: 100, keyed: true, entries: 600_000, prefixEntries: 600_000, prefixLogs: 10},
		{name: "large", size: 512 << 10, entries: 400, prefixEntries: 400, prefixLogs: 100},
	} {
		b.Run(c.name, c.run)
	}
}

func (c readCase) run(b *testing.B) {
	n, err := node.Open(b.Context(), node.Config{
		Bucket: connect.FileURL(b.TempDir()), DataDir: b.TempDir(),
		Listen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0", HTTPAPI: node.HTTPAPIConfig{Enabled: true},
	})
	require.NoError(b, err)
	defer n.Close()
	require.NoError(b, c.fill(b, n.Client(), "formats", c.entries))
	require.NoError(b, c.fill(b, n.Client(), "one", c.prefixEntries))
	var fills errgroup.Group
	fills.SetLimit(32)
	for i := range c.prefixLogs {
		fills.Go(func() error { return c.fill(b, n.Client(), fmt.Sprint("many/", i), c.prefixEntries/c.prefixLogs) })
	}
	require.NoError(b, fills.Wait())

	command := func(args ...string) timedRead {
		return func(out io.Writer) {
			cmd := exec.Command(os.Args[0], append(args, "--addr", n.Addr().String())...)
			cmd.Stdout = out
			require.NoError(b, cmd.Run())
		}
	}
	get := func(out io.Writer) {
		client := &http.Client{Transport: &http.Transport{DisableCompression: true, DisableKeepAlives: true}}
		response, err := client.Get("http://" + n.HTTPAddr().String() + "/v1/entries/formats")
		require.NoError(b, err)
		defer response.Body.Close()
		_, err = io.Copy(out, response.Body)
		require.NoError(b, err)
	}
	text := command("read", "formats")
	reportRatio(b, "json/text", c.entries, command("read", "formats", "-o", "json"), text)
	reportRatio(b, "http/text", c.entries, get, text)
	reportRatio(b, "prefix/log", c.prefixEntries, command("read", "--prefix", "many/"), command("read", "one"))
}

// fill creates a log with so many entries.
func (c readCase) fill(b *testing.B, client *wpd.Client, name string, entries int) error {
	log, err := client.Create(b.Context(), name, wpd.LogConfig{})
	if err != nil {
		return err
	}
	w, err := log.Writer(b.Context())
	if err != nil {
		return err
	}
	for i := range entries {
		e := wpd.Entry{Data: fmt.Appendf(nil, "%0*d", c.size, i)}
		if c.keyed {
			e = wpd.Keyed(fmt.Append(nil, "user-", i), e.Data, wpd.Header{Key: "type", Value: []byte("deposit")})
		}
		w.AppendAsync(b.Context(), e)
	}
	return w.Close()
}

// timedRead writes a line for each entry of a read.
type timedRead func(out io.Writer)

// reportRatio checks that both reads give so many lines, and then times them with their output discarded.
func reportRatio(b *testing.B, unit string, entries int, read, base timedRead) {
	const rounds = 7
	for _, read := range []timedRead{read, base} {
		var lines lineCounter
		read(&lines)
		require.EqualValues(b, entries, lines)
	}
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	require.NoError(b, err)
	defer null.Close()
	seconds := func(read timedRead) float64 {
		began := time.Now()
		read(null)
		return time.Since(began).Seconds()
	}
	var ratios []float64
	for range rounds {
		ratios = append(ratios, seconds(read)/seconds(base))
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[rounds/2], unit)
}
