package journal_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/segment/journal/journaltest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	epoch       = fragment.Epoch(7)
	fileName    = "0000000000000007.journal"
	perFragment = 4
	small       = 900 // bytes of a record, at most
)

func batch(uploaded, from, to uint64) journal.Batch {
	return journaltest.Batch(uploaded, from, to, perFragment, small)
}

// write returns the last acknowledgement, and nil if all batches were taken.
func write(t testing.TB, s *journal.Store, batches ...journal.Batch) (acked uint64, err error) {
	err = s.Replicate(t.Context(), epoch, &journaltest.Script{Batches: batches, Acked: func(seq uint64) { acked = seq }})
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return acked, err
}

func mustWrite(t testing.TB, s *journal.Store, batches ...journal.Batch) uint64 {
	t.Helper()
	acked, err := write(t, s, batches...)
	require.NoError(t, err)
	return acked
}

func fence(t testing.TB, m journal.Member, maxBytes int) journal.Held {
	t.Helper()
	held, err := m.Fence(t.Context(), epoch, nil)
	require.NoError(t, err)
	require.NoError(t, journaltest.Check(held, perFragment, maxBytes))
	return held
}

func restart(t testing.TB, s *journal.Store, o journal.Options) *journal.Store {
	t.Helper()
	require.NoError(t, s.Close())
	return journaltest.Open(t, o)
}

func TestFenceSurvivesRestart(t *testing.T) {
	o := journaltest.Options(t)
	o.NoSync = false
	s := journaltest.Open(t, o)
	require.EqualValues(t, 6, mustWrite(t, s, batch(0, 1, 3), batch(0, 4, 6)))
	s = restart(t, s, o)
	require.EqualValues(t, 6, mustWrite(t, s), "it says where to continue")
	require.EqualValues(t, 9, mustWrite(t, s, batch(1, 5, 9)), "it skips what it has")
	for range 2 {
		held := fence(t, s, small)
		require.True(t, held.Intact)
		require.Equal(t, []uint64{1, 9}, []uint64{held.Uploaded, held.Last})
		s = restart(t, s, o)
		_, err := write(t, s, batch(1, 10, 10))
		require.ErrorIs(t, err, journal.ErrFenced)
	}
}

func TestRecordsOutOfOrderAreRefused(t *testing.T) {
	s := journaltest.Open(t, journaltest.Options(t))
	acked, err := write(t, s, batch(0, 1, 2), batch(0, 4, 4))
	require.ErrorContains(t, err, "record 4 arrived where record 3 was expected")
	require.EqualValues(t, 2, acked)
	require.EqualValues(t, 13, mustWrite(t, s, batch(3, 13, 13)), "a hole that is uploaded is none")
	require.Len(t, fence(t, s, small).Records, 1)
}

func TestMissingJournal(t *testing.T) {
	t.Run("never opened", func(t *testing.T) {
		o := journaltest.Options(t)
		s := journaltest.Open(t, o)
		require.Equal(t, journal.Held{Intact: true}, fence(t, s, small))
		_, err := write(t, restart(t, s, o), batch(0, 1, 1))
		require.ErrorIs(t, err, journal.ErrFenced)
	})
	for name, restarts := range map[string]bool{"wiped": true, "wiped while open": false} {
		t.Run(name, func(t *testing.T) {
			o := journaltest.Options(t)
			s := journaltest.Open(t, o)
			mustWrite(t, s, batch(0, 1, 1))
			require.NoError(t, os.RemoveAll(o.Dir))
			if restarts {
				s = restart(t, s, o)
			}
			for range 2 {
				held := fence(t, s, small)
				require.False(t, held.Intact)
				require.Contains(t, held.Damage, fileName+": the file is missing")
				_, err := write(t, s, batch(0, 1, 1))
				require.ErrorIs(t, err, journal.ErrDamaged)
				s = restart(t, s, o)
			}
		})
	}
	t.Run("no registry", func(t *testing.T) {
		require.False(t, fence(t, journaltest.Open(t, journal.Options{Dir: t.TempDir()}), small).Intact)
	})
}

func TestFailedSyncIsFinal(t *testing.T) {
	o := journaltest.Options(t)
	var fail error
	o.Write = func(write func() error) error { return errors.Join(write(), fail) }
	s := journaltest.Open(t, o)
	mustWrite(t, s, batch(0, 1, 2))
	fail = errors.New("injected")
	acked, err := write(t, s, batch(0, 3, 3))
	require.ErrorIs(t, err, fail)
	require.EqualValues(t, 2, acked)
	fail = nil
	acked, err = write(t, s, batch(0, 3, 3))
	require.ErrorIs(t, err, journal.ErrDamaged)
	require.Zero(t, acked)
	held := fence(t, s, small)
	require.False(t, held.Intact)
	require.GreaterOrEqual(t, held.Last, uint64(2), "it still supplies its records")
}

// TestDeletedFence: a paused writer cannot open a journal again that was fenced and deleted.
func TestDeletedFence(t *testing.T) {
	o := journaltest.Options(t)
	var s *journal.Store
	sealed := false
	o.Admit = func(ctx context.Context, e fragment.Epoch) error {
		if sealed {
			return journal.ErrFenced
		}
		// The chain was open when the leader answered, and ends before the journal is created.
		fence(t, s, small)
		sealed = true
		return s.Delete(ctx, e)
	}
	s = journaltest.Open(t, o)
	for range 2 {
		_, err := write(t, s, batch(0, 1, 1))
		require.ErrorIs(t, err, journal.ErrFenced)
		require.True(t, sealed)
		require.NoFileExists(t, filepath.Join(o.Dir, fileName))
		s = restart(t, s, o)
		require.Empty(t, s.Epochs())
	}
}

func TestBoundAndReuse(t *testing.T) {
	const large = 100 << 10
	o := journaltest.Options(t)
	o.MaxBytes = 1 << 20
	s := journaltest.Open(t, o)
	var uploaded uint64
	full := 0
	for seq := uint64(1); seq <= 120; {
		_, err := write(t, s, journaltest.Batch(uploaded, seq, seq, perFragment, large))
		if errors.Is(err, journal.ErrFull) {
			require.Less(t, uploaded, (seq-1)/perFragment, "it is full although all is uploaded")
			full, uploaded, s = full+1, uploaded+1, restart(t, s, o)
			continue
		}
		require.NoError(t, err)
		seq++
	}
	require.Greater(t, full, 10)
	info, err := os.Stat(filepath.Join(o.Dir, fileName))
	require.NoError(t, err)
	require.Equal(t, o.MaxBytes+4096, info.Size())
	require.Equal(t, info.Size(), s.Stats().FileBytes)
	held := fence(t, s, large)
	require.True(t, held.Intact)
	require.EqualValues(t, 120, held.Last)
}

// TestOneSyncPerGroup: once the file has its size, a batch takes one sync, even if it drops a fragment.
func TestOneSyncPerGroup(t *testing.T) {
	o := journaltest.Options(t)
	syncs := 0
	o.Write = func(write func() error) error { syncs++; return write() }
	s := journaltest.Open(t, o)
	var batches []journal.Batch
	for seq := uint64(1); seq <= 2500; seq++ {
		batches = append(batches, batch((seq-1)/perFragment, seq, seq))
	}
	mustWrite(t, s, batches[:1500]...)
	syncs = 0
	size := s.Stats().FileBytes
	mustWrite(t, s, batches[1500:]...)
	require.Equal(t, size, s.Stats().FileBytes)
	require.Equal(t, 1000, syncs)
}

func TestShortDisk(t *testing.T) {
	o := journaltest.Options(t)
	var spare int64
	o.Spare = func() int64 { return spare }
	s := journaltest.Open(t, o)
	_, err := write(t, s, batch(0, 1, 1))
	require.ErrorContains(t, err, "short of space")
	require.NotErrorIs(t, err, journal.ErrFull, "a writer would wait for ever")
	spare = 1 << 20
	require.EqualValues(t, 1, mustWrite(t, s, batch(0, 1, 1)))
}

// BenchmarkCommit sends 1 KiB records to one local journal, and uploads every 1,024th. The temporary directory should be on a real disk.
func BenchmarkCommit(b *testing.B) {
	for name, window := range map[string]uint64{"one at a time": 1, "pipelined": 8192} {
		b.Run(name, func(b *testing.B) {
			o := journaltest.Options(b)
			o.NoSync = false
			store := journaltest.Open(b, o)
			commits := make(chan uint64, window)
			s := store.NewSender(journal.SenderConfig{Epoch: epoch, Members: []journal.Member{store}, Committed: func(seq uint64) { commits <- seq }})
			defer s.Close()
			body := make([]byte, 1024)
			b.SetBytes(int64(len(body)))
			var sent, committed uint64
			for b.Loop() {
				for sent = s.Send(sent/1024+1, nil, body); sent-committed >= window; s.Uploaded(committed / 1024) {
					committed = <-commits
				}
			}
		})
	}
}
