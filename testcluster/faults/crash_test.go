package faults

import (
	"flag"
	"fmt"
	"os"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/crash"
	"github.com/wpd-io/wpd/testcluster/figures"
)

var (
	pointFlag     = flag.String("point", "", "the one crash point to try, as a failure names it")
	recordingFlag = flag.String("recording", "", "the recording that the point is of, as a failure names it")
)

// TestCrashPoints takes the power away from a node, and lets one die, everywhere.
func TestCrashPoints(t *testing.T) {
	if dir := os.Getenv(dirEnv); dir != "" {
		recordedLife(t, dir)
		return
	}
	s := seed(t)
	if *recordingFlag != "" {
		repeat(t, s)
		return
	}
	var files, requests atomic.Int32
	t.Run("files", func(t *testing.T) { crashFiles(t, s, &files) })
	t.Run("requests", func(t *testing.T) { crashRequests(t, s, &requests) })
	require.Positive(t, requests.Load(), "no node died in the middle of a create")
	figures.Record(t, figures.CrashPoints, int(files.Load()+requests.Load()))
}

// crashFiles records lives of a node, each on what a crash in the middle of the one
// before has left, and takes the power away in the middle of their operations: in a run
// for the record in the middle of each, and of some twice.
func crashFiles(t *testing.T, s uint64, tried *atomic.Int32) {
	lives := figures.Scale(2, 4)
	dir, past := t.TempDir(), []byte(nil)
	for life := 1; life <= lives; life++ {
		r := record(t, dir, s, life, past, 0)
		all := points(r.Recording, 0, figures.Scale(15, len(r.Ops)+50), s)
		t.Logf("life %d: %d operations, %d crash points", life, len(r.Ops), len(all))
		t.Run(fmt.Sprintf("life %d", life), func(t *testing.T) {
			for _, p := range all {
				t.Run(p.String(), func(t *testing.T) {
					t.Parallel()
					if err := p.try(t, r.Recording, t.TempDir()); err != nil {
						t.Fatalf("%v\n%s", err, r.tell(p))
					}
					tried.Add(1)
				})
			}
		})
		// The next life begins with a recovery.
		d, said := r.Before(all[0].op)
		dir, past = t.TempDir(), said
		require.NoError(t, all[0].left(d).Write(dir))
	}
}

// createsMax is more than there are in a life.
const createsMax = 25

// crashRequests lets nodes die in the middle of their creates, each in turn.
func crashRequests(t *testing.T, s uint64, tried *atomic.Int32) {
	step := figures.Scale(7, 1)
	for n := 1 + int(s%uint64(step)); n <= createsMax; n += step {
		for _, when := range moments {
			d := &death{n: n, when: when, seed: s}
			t.Run(d.String(), func(t *testing.T) {
				t.Parallel()
				key, err := d.try(t, t.TempDir())
				require.NoError(t, err, "%s; -seed %d", key, s)
				if key != "" {
					tried.Add(1)
				}
			})
		}
	}
}

// repeat tries one point of a recording that was kept.
func repeat(t *testing.T, seed uint64) {
	r, err := crash.Load(*recordingFlag)
	require.NoError(t, err)
	p := point{seed: seed}
	_, err = fmt.Sscanf(*pointFlag, "%d.%d", &p.op, &p.fate)
	require.NoError(t, err, "-point")
	require.True(t, 0 <= p.op && p.op <= len(r.Ops), "the recording has %d operations", len(r.Ops))
	require.NoError(t, p.try(t, r, t.TempDir()))
}
