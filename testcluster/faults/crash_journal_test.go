package faults

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/segment/journal/journaltest"
	"github.com/wpd-io/wpd/testcluster/crash"
)

const (
	journalDirEnv = "WPD_CRASH_JOURNAL_DIR"

	journalEpoch       = fragment.Epoch(1)
	recordsPerFragment = 3
	recordBytesMax     = 60 << 10
)

// spokenRegistry tells the recording when a journal is registered.
type spokenRegistry struct {
	journaltest.Registry
	words io.Writer
}

func (r *spokenRegistry) Save(epochs []fragment.Epoch) error {
	_, err := fmt.Fprintln(r.words, "registered 0")
	return errors.Join(err, r.Registry.Save(epochs))
}

func journalOptions(dir string, r journal.Registry) journal.Options {
	return journal.Options{Dir: journal.Dir("", dir, "n1"), Registry: r, Admit: func(context.Context, fragment.Epoch) error { return nil }}
}

// journalLife is the recorded process. Its journal grows, reuses chunks, skips uploaded
// fragments, is opened again, and is fenced.
func journalLife(t *testing.T, dir string) {
	words := os.NewFile(3, "words")
	o := journalOptions(dir, &spokenRegistry{words: words})
	next, uploaded := uint64(1), uint64(0)
	for range 2 {
		src := &journaltest.Script{Acked: func(seq uint64) { fmt.Fprintln(words, "acked", seq) }}
		for i := range uint64(10) {
			switch i {
			case 4, 6, 9:
				uploaded = (next - 2) / recordsPerFragment
			case 7:
				uploaded = next/recordsPerFragment + 2
				next = uploaded*recordsPerFragment + 1
			}
			src.Batches = append(src.Batches, journaltest.Batch(uploaded, next, next+i%3, recordsPerFragment, recordBytesMax))
			next += i%3 + 1
		}
		s := journaltest.Open(t, o)
		err := s.Replicate(t.Context(), journalEpoch, src)
		if errors.Is(err, journal.ErrDamaged) {
			// After a failed sync it is offered the rest once more.
			require.ErrorIs(t, s.Replicate(t.Context(), journalEpoch, src), journal.ErrDamaged)
		}
		if !errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, s.Close())
	}
	held, err := journaltest.Open(t, o).Fence(t.Context(), journalEpoch, nil)
	require.NoError(t, err)
	if held.Intact {
		fmt.Fprintln(words, "fenced", held.Last)
	}
}

func recordJournal(t *testing.T, failSync int) *crash.Recording {
	dir := t.TempDir()
	out, err := os.Create(filepath.Join(t.TempDir(), "output"))
	require.NoError(t, err)
	defer out.Close() //nolint:errcheck // it is read only after a failure
	cmd := exec.Command(os.Args[0], "-test.run=^TestJournalCrashPoints$", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), journalDirEnv+"="+dir)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = out, out, []*os.File{out}
	r, err := crash.Record(cmd, dir, failSync)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	said, _ := os.ReadFile(out.Name())
	require.NoError(t, err, "%s", said)
	return r
}

// checkJournal opens what a power loss before operation op has left. The journal must be intact, keep
// its fence or else take more records, and have all that it acknowledged.
func checkJournal(t *testing.T, r *crash.Recording, op int, fate crash.Fate) {
	d, said := r.Before(op)
	dir := t.TempDir()
	defer os.RemoveAll(dir) //nolint:errcheck // the test's cleanup reports it
	require.NoError(t, d.Left(fate).Write(dir))
	registry, acked, fenced := new(journaltest.Registry), uint64(0), false
	for line := range strings.Lines(string(said)) {
		var what string
		var seq uint64
		_, err := fmt.Sscan(line, &what, &seq)
		require.NoError(t, err)
		acked, fenced = max(acked, seq), fenced || what == "fenced"
		if what == "registered" {
			require.NoError(t, registry.Save([]fragment.Epoch{journalEpoch}))
		}
	}
	o := journalOptions(dir, registry)
	o.NoSync = true // one power loss is enough
	s := journaltest.Open(t, o)
	last := acked
	src := &journaltest.Script{}
	src.Acked = func(seq uint64) {
		require.GreaterOrEqual(t, seq, acked, "before operation %d", op)
		last = seq + 1
		src.Batches, src.Acked = []journal.Batch{journaltest.Batch(0, last, last, recordsPerFragment, recordBytesMax)}, nil
	}
	if err := s.Replicate(t.Context(), journalEpoch, src); fenced || !errors.Is(err, io.EOF) {
		require.ErrorIs(t, err, journal.ErrFenced, "before operation %d", op)
	}
	held, err := s.Fence(t.Context(), journalEpoch, nil)
	require.NoError(t, err)
	require.True(t, held.Intact, "before operation %d: %s", op, held.Damage)
	require.Equal(t, last, held.Last, "before operation %d", op)
	require.NoError(t, journaltest.Check(held, recordsPerFragment, recordBytesMax), "before operation %d", op)
	require.NoError(t, s.Close())
}

// TestJournalCrashPoints takes the power away in the middle of each operation on a journal.
func TestJournalCrashPoints(t *testing.T) {
	if dir := os.Getenv(journalDirEnv); dir != "" {
		journalLife(t, dir)
		return
	}
	rnd := rand.New(rand.NewPCG(seed(t), 0))
	r := recordJournal(t, 0)
	require.Contains(t, string(r.Ops[len(r.Ops)-1].Data), "fenced")
	for op := len(r.Ops); op >= 0; op -= testenv.Pick(1+rnd.IntN(6), 1) {
		checkJournal(t, r, op, crash.Nothing)
		for range testenv.Pick(1, 30) {
			checkJournal(t, r, op, crash.Some(rnd))
		}
	}
}

// TestJournalFailedSyncs lets a journal's syncs fail in turn. It acknowledges nothing afterwards.
func TestJournalFailedSyncs(t *testing.T) {
	step := testenv.Pick(13, 1)
	for k := 1 + int(seed(t))%step; ; k += step {
		r := recordJournal(t, k)
		failed := false
		for _, op := range r.Ops {
			require.False(t, failed && op.Kind == crash.Say, "after sync %d had failed: %s", k, op)
			failed = failed || op.Kind == crash.SyncFails
		}
		if !failed {
			require.Greater(t, k, 25, "there were few syncs")
			return
		}
		checkJournal(t, r, len(r.Ops), crash.Nothing)
	}
}
