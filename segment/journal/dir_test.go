package journal_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/segment/journal/journaltest"
)

// replace puts an empty directory in the place of dir, as unmounting does. back checks that it has
// stayed empty, and undoes that.
func replace(t *testing.T, dir string) (back func()) {
	require.NoError(t, os.Rename(dir, dir+".away"))
	require.NoError(t, os.Mkdir(dir, 0o700))
	return func() {
		require.NoError(t, os.Remove(dir))
		require.NoError(t, os.Rename(dir+".away", dir))
	}
}

func requireOutage(t *testing.T, err error) {
	t.Helper()
	require.ErrorAs(t, err, new(*localdisk.GoneError))
	require.NotErrorIs(t, err, journal.ErrDamaged)
}

func TestOutageWhileTheDiskIsAway(t *testing.T) {
	for _, state := range []string{"no directory yet", "open", "not read yet"} {
		t.Run(state, func(t *testing.T) {
			o := journaltest.Options(t)
			disk := filepath.Join(o.Dir, "disk")
			require.NoError(t, os.Mkdir(disk, 0o700))
			o.Dir = filepath.Join(disk, "journal", "n1")
			s := journaltest.Open(t, o)
			if state != "no directory yet" {
				mustWrite(t, s, batch(0, 1, 1))
			}
			if state == "not read yet" {
				s = restart(t, s, o)
			}

			back := replace(t, disk)
			acked, err := write(t, s, batch(0, 1, 2))
			requireOutage(t, err)
			require.Zero(t, acked)
			_, err = s.Fence(t.Context(), epoch, nil)
			requireOutage(t, err)
			_, err = s.Fence(t.Context(), epoch+1, nil)
			requireOutage(t, err)
			_, err = journal.Unfenced(s).Fence(t.Context(), epoch, nil)
			requireOutage(t, err)
			back()

			require.EqualValues(t, 3, mustWrite(t, s, batch(0, 1, 3)))
			held := fence(t, s, small)
			require.True(t, held.Intact)
			require.Len(t, held.Records, 3)

			back = replace(t, disk)
			requireOutage(t, s.Delete(t.Context(), epoch))
			back()
			require.NoError(t, s.Delete(t.Context(), epoch))
			require.NoFileExists(t, filepath.Join(o.Dir, fileName))
		})
	}
}

func TestDirectoryReplacedDuringAWrite(t *testing.T) {
	o := journaltest.Options(t)
	o.Dir = filepath.Join(o.Dir, "journal")
	var during func()
	o.Write = func(write func() error) error {
		if during != nil {
			during()
			during = nil
		}
		return write()
	}
	s := journaltest.Open(t, o)
	mustWrite(t, s, batch(0, 1, 1))
	var back func()
	during = func() { back = replace(t, o.Dir) }
	acked, err := write(t, s, batch(0, 2, 2))
	requireOutage(t, err)
	require.EqualValues(t, 1, acked)
	back()
	require.EqualValues(t, 3, mustWrite(t, s, batch(0, 2, 3)))
}

func TestDiskThatIsMountedAfterTheStartIsNotALoss(t *testing.T) {
	o := journaltest.Options(t)
	o.Dir = filepath.Join(o.Dir, "journal")
	s := journaltest.Open(t, o)
	mustWrite(t, s, batch(0, 1, 1))
	require.NoError(t, s.Close())
	back := replace(t, o.Dir)
	s = journaltest.Open(t, o)
	_, err := write(t, s, batch(0, 2, 2))
	require.ErrorIs(t, err, journal.ErrDamaged)

	back()
	_, err = s.Fence(t.Context(), epoch, nil)
	require.NotErrorIs(t, err, journal.ErrDamaged)
	require.ErrorContains(t, err, "restart the node")
	members := journal.Cluster{Running: func(string) (string, bool) { return "", true }}
	refusal := members.CheckGone([]string{"n1"}, &journal.TooFewError{Problems: []error{err}})
	require.ErrorContains(t, refusal, "restart the node")
	require.NotContains(t, refusal.Error(), "port")
}

func TestDeletedDirectoryAcknowledgesNothing(t *testing.T) {
	o := journaltest.Options(t)
	s := journaltest.Open(t, o)
	mustWrite(t, s, batch(0, 1, 1))
	require.NoError(t, os.RemoveAll(o.Dir))
	require.NoError(t, os.Mkdir(o.Dir, 0o700))
	acked, err := write(t, s, batch(0, 2, 2))
	require.ErrorIs(t, err, journal.ErrDamaged)
	require.Zero(t, acked)
	_, err = s.Fence(t.Context(), epoch+1, nil)
	requireOutage(t, err)
	require.NoError(t, s.Delete(t.Context(), epoch))
}
