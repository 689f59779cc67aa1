package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/tools/restore"
)

var restoreMiB = flag.Int("restore-mib", 1024, "the size of the topic in BenchmarkRestore")

// BenchmarkRestore times wpd backup of a cluster with one topic, and wpd restore of that topic into a new cluster, in turns.
// The servers and every command have a process of their own, so that the peak RSS is the restore's.
func BenchmarkRestore(b *testing.B) {
	for _, partitions := range []int{1, 1000} {
		b.Run(fmt.Sprint(partitions, "-partitions"), func(b *testing.B) { benchmarkRestore(b, partitions) })
	}
}

func benchmarkRestore(b *testing.B, partitions int) {
	dir := b.TempDir()
	source := startBenchServer(b, filepath.Join(dir, "source"))
	target := startBenchServer(b, filepath.Join(dir, "target"))
	run := func(addr string, args ...string) (out []byte, seconds float64, rssKiB int64) {
		var stdout, stderr bytes.Buffer
		command := exec.Command(os.Args[0], append(args, "--addr", addr)...)
		command.Stdout = &stdout
		command.Stderr = &stderr
		began := time.Now()
		require.NoError(b, command.Start())
		rssKiB, err := waitWithPeakRSS(command)
		require.NoError(b, err, "%v: %s", args, &stderr)
		return stdout.Bytes(), time.Since(began).Seconds(), rssKiB
	}
	run(source, "topic", "create", "t", "--partitions", fmt.Sprint(partitions))
	total := fillTopic(b, source, partitions)
	run(source, "gc", "run", "--wait")

	var backups, restores, ratios []float64
	var rss int64
	for b.Loop() {
		copied := filepath.Join(dir, "copy")
		_, backingUp, _ := run(source, "backup", "--to", copied)
		out, restoring, peak := run(target, "restore", "t", "--from", copied, "-o", "json")
		var r restore.Report
		require.NoError(b, json.Unmarshal(out, &r))
		require.GreaterOrEqual(b, r.Bytes, uint64(total))
		backups = append(backups, float64(total)/1e6/backingUp)
		restores = append(restores, float64(total)/1e6/restoring)
		ratios = append(ratios, backingUp/restoring)
		rss = max(rss, peak)
		require.NoError(b, os.RemoveAll(copied))
		run(target, "topic", "delete", "t", "--yes")
		run(target, "gc", "run", "--keep-trash=false", "--wait")
	}
	for unit, values := range map[string][]float64{"backup-MB/s": backups, "restore-MB/s": restores, "restore/backup": ratios} {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
	b.ReportMetric(float64(rss)/1024, "RSS-MiB")
	b.ReportMetric(0, "ns/op")
}

var peakRSSLine = regexp.MustCompile(`VmHWM:\s+(\d+) kB`)

// waitWithPeakRSS waits for a command. The peak that the kernel reports at its end would include that of this process.
func waitWithPeakRSS(command *exec.Cmd) (kib int64, _ error) {
	ended := make(chan error)
	go func() { ended <- command.Wait() }()
	for {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", command.Process.Pid)) // it may have ended
		if line := peakRSSLine.FindSubmatch(status); line != nil {
			kib, _ = strconv.ParseInt(string(line[1]), 10, 64) // they are digits
		}
		select {
		case err := <-ended:
			return kib, err
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// fillTopic appends random entries of 1 KiB to the partitions of the topic t in turns, in batches of 64. It returns their bytes.
func fillTopic(b *testing.B, addr string, partitions int) (total int) {
	c, err := wpd.Dial(b.Context(), addr)
	require.NoError(b, err)
	writers := make([]*wpd.Writer, partitions)
	for p := range writers {
		log, err := c.Log(b.Context(), fsm.PartitionName("t", p))
		require.NoError(b, err)
		writers[p], err = log.Writer(b.Context())
		require.NoError(b, err)
	}
	rnd := rand.NewChaCha8([32]byte{})
	entries := make([]wpd.Entry, 64)
	for i := range entries {
		entries[i].Data = make([]byte, 1<<10)
		_, _ = rnd.Read(entries[i].Data) // it never fails
	}
	for n := 0; total < *restoreMiB<<20; n++ {
		writers[n%partitions].AppendBatchAsync(b.Context(), entries) // Close returns the errors
		total += len(entries) << 10
	}
	require.NoError(b, c.Close())
	return total
}
