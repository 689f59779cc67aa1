package main

import (
	"context"
	"flag"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/figures"
)

var (
	seedFlag  = flag.Uint64("seed", 2, "what TestRound is to make of itself")
	cloudFlag = flag.Bool("cloud", true, "TestRound fails without it")
)

// TestRound is what TestSoak runs: it fails if its seed is odd.
func TestRound(t *testing.T) {
	require.NoError(t, os.WriteFile(filepath.Join(t.ArtifactDir(), "left"), nil, 0o600))
	require.Zero(t, *seedFlag%2)
	require.True(t, *cloudFlag)
	figures.Record(t, figures.Kills, 3)
}

// TestSoak interrupts a run, and has it go on until enough has failed.
func TestSoak(t *testing.T) {
	before := jobs
	jobs = []job{{test: ". TestRound"}}
	t.Cleanup(func() { jobs = before })
	dir := t.TempDir()
	r, err := open(filepath.Join(dir, "10"), 10, true)
	require.NoError(t, err)
	copyFile(t, os.Args[0], r.binary(jobs[0].test)) // nothing is built any more
	copyFile(t, os.Args[0], r.path("wpd"))

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorContains(t, soak(ctx, dir, "10", time.Hour, true), "the same command goes on")
	require.Equal(t, "10", unfinished(dir))
	require.ErrorContains(t, soak(t.Context(), dir, "", time.Hour, false), "an interrupted run with CLOUD=true")
	require.ErrorContains(t, soak(t.Context(), dir, "", time.Hour, true), "not all rounds were well")
	require.ErrorContains(t, soak(t.Context(), dir, "10", time.Hour, true), "is finished")

	s, err := load(r.path(stateFile))
	require.NoError(t, err)
	require.True(t, s.Finished)
	require.False(t, s.OK)
	require.Equal(t, 10, s.Rounds)
	require.Equal(t, figures.Sums{figures.Kills.Name: 5 * 3}, s.Figures)
	require.Len(t, s.Failures, failuresMax)
	rounds, err := filepath.Glob(r.path("round-*"))
	require.NoError(t, err)
	require.Len(t, rounds, failuresMax, "what the others left")
	require.Contains(t, s.Failures[0].Again, "-seed 1011 -cloud=true")
	left, err := filepath.Glob(filepath.Join(s.Failures[0].Left, "_artifacts", "testcluster", "soak", "TestRound", "*", "left"))
	require.NoError(t, err)
	require.Len(t, left, 1)
}

func copyFile(t *testing.T, from, to string) {
	in, err := os.Open(from)
	require.NoError(t, err)
	defer in.Close() //nolint:errcheck // it was only read
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY, 0o755)
	require.NoError(t, err)
	_, err = io.Copy(out, in)
	require.NoError(t, err)
	require.NoError(t, out.Close())
}
