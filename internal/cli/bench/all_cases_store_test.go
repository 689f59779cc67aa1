package bench

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// bench all runs the cases of a bucket there, embedded and with a server, below a
// prefix of its own, and leaves nothing.
func TestBenchAllBucket(t *testing.T) {
	testenv.FullOnly(t, "runs benchmarks, with their sampling windows, on real processes")
	dir, objects := t.TempDir(), t.TempDir()
	all := benchAll{dir: dir, place: onBucket(connect.FileURL(objects)+"?prefix=ours/", dir)}
	for i, c := range storeCases(0.001) {
		if i > 1 && !strings.HasPrefix(c.name, "read") {
			continue // the others differ by flags
		}
		c.args = slices.DeleteFunc(c.args, func(arg string) bool { return arg == "--raw-fastest" }) // it takes GBs
		c.args = append(c.args, "--rounds", "1", "--window", "1", "--warmup", "0")
		all.cases = append(all.cases, c)
	}
	lines := strings.Split(strings.TrimSpace(runAll(t, "json", &all)), "\n")
	require.Len(t, lines, 3)
	for i, want := range []string{"prefix=ours%2Fscratch%2Fbench-", "--addr 127.0.0.1:", "prefix=ours%2Fscratch%2Fbench-"} {
		var r caseReport
		require.NoError(t, json.Unmarshal([]byte(lines[i]), &r))
		require.Contains(t, r.Command, want)
		require.Contains(t, string(r.Result), `"verified":true`)
		require.Contains(t, string(r.Result), `"requests":{"create":`)
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
	require.NoError(t, filepath.WalkDir(objects, func(path string, d os.DirEntry, err error) error {
		require.True(t, err != nil || d.IsDir(), path)
		return err
	}))
}

// The goals for a bucket: each is tried with results on its either side.
func TestStoreGoals(t *testing.T) {
	cases := map[string]benchCase{}
	for _, c := range storeCases(1) {
		cases[c.name] = c
	}
	late := func(found, raw, one float64) benchResult {
		return benchResult{MBPerS: found, RawMBPerS: raw, RawOneMBPerS: one}
	}
	for name, sides := range map[string][][]benchResult{ // met, missed
		"append 64 KiB, embedded": {{{Ratio: 0.9, AllocPerCreate: 1 << 20}}, {{Ratio: 0.89}, {Ratio: 0.9, AllocPerCreate: 1<<20 + 1}, {}}},
		"append 64 KiB, served":   {{{Ratio: 0.75}}, {{Ratio: 0.74}}},
		"append 1 KiB, embedded":  {{{Ratio: 0.75}}, {{Ratio: 0.74}}},
		"append 1 KiB, served":    {{{Ratio: 0.5}}, {{Ratio: 0.49}}},
		caseSync:                  {{{Ratio: 1.3}}, {{Ratio: 1.31}, {}}},
		"append 64 KiB, 40 ± 20 ms late": {
			{late(85, 1000, 12.5), late(85, 100, 500)},
			{late(84, 1000, 12.5), late(84, 100, 500), late(84, 0, 0)},
		},
		"read 64 KiB from the start": {{{ChecksumRatio: 0.85}}, {{ChecksumRatio: 0.84, Ratio: 1}, {Ratio: 1}}},
	} {
		c, ok := cases[name]
		require.True(t, ok, name)
		delete(cases, name)
		for i, results := range sides {
			for _, r := range results {
				found, met := c.found(caseResult{benchResult: r}, nil)
				require.Equal(t, i == 0, met, "%s: %s", name, found)
			}
		}
	}
	require.Empty(t, cases)
}
