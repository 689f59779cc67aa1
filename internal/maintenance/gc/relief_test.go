package gc

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestTrashYieldsOnlyOnceItMattersToAppends(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := &nearlyFullDisk{}
		disk.headroom.Store(54 << 20)
		w, s, logs := withTrash(t, 1, Config{Space: disk})
		disk.w = w
		deleteToTrash(w, logs...)
		runInBackground(t, s)
		time.Sleep(3 * interval)
		require.True(t, s.TrashYields())
		require.Equal(t, logs, logsInTrash(s))

		disk.headroom.Store(1 << 20)
		time.Sleep(2 * spaceCheck)
		require.Empty(t, logsInTrash(s))
	})
}

func TestFullDiskKeepsATrashThatCannotRelieveIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := &diskOfFragments{most: 1}
		disk.shortfall.Store(200 << 20)
		w, s, logs := withTrash(t, 2, Config{Space: disk})
		disk.w = w
		deleteToTrash(w, logs[0])
		runInBackground(t, s)
		time.Sleep(2 * firstCycle)
		_, err := s.Status()
		require.ErrorIs(t, err, errDiskFull)
		require.NotContains(t, err.Error(), "trash")
		require.Equal(t, logs[:1], logsInTrash(s))

		disk.shortfall.Store(1 << 20) // another program has freed most of it
		time.Sleep(2 * fullPause)
		require.NoError(t, disk.Full())
	})
}

func TestTrashStaysUntilItCanEndTheShortage(t *testing.T) {
	for _, remedy := range []string{"free space", "delete more"} {
		t.Run(remedy, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				disk := &diskOfFragments{most: 2}
				disk.shortfall.Store(1300 << 10)
				w, s, logs := withTrash(t, 3, Config{Space: disk})
				disk.w = w
				deleteToTrash(w, logs[0])
				runInBackground(t, s)
				time.Sleep(2 * firstCycle)
				require.Equal(t, logs[:1], logsInTrash(s))
				_, err := s.Status()
				require.ErrorContains(t, err, "appends lack 1.3 MiB, and the trash keeps only about 1.0 MiB")

				if remedy == "free space" {
					disk.shortfall.Store(1000 << 10)
				} else {
					deleteToTrash(w, logs[1])
				}
				time.Sleep(2 * fullPause)
				require.NoError(t, disk.Full())
			})
		})
	}
}

// brieflyFullDisk is filled by another program until a time. As in a node, Full lags behind Shortfall.
type brieflyFullDisk struct {
	diskOfFragments
	freed time.Time
}

func (d *brieflyFullDisk) Full() error {
	if time.Since(d.freed) < 2*time.Second {
		return errDiskFull
	}
	return nil
}

func (d *brieflyFullDisk) Shortfall() int64 {
	if time.Now().Before(d.freed) {
		return 200 << 20
	}
	return 0
}

func TestTrashOutlastsAShortageThatEndsAtAnyMoment(t *testing.T) {
	for lasts := time.Second; lasts < 3*retryPatience; lasts += 500 * time.Millisecond {
		bubble.Test(t, func(t *testing.T) {
			disk := &brieflyFullDisk{}
			w, s, logs := withTrash(t, 1, Config{Space: disk})
			deleteToTrash(w, logs...)
			disk.freed = time.Now().Add(lasts)
			runInBackground(t, s)
			time.Sleep(2 * fullPause)
			require.NotZero(t, testutil.ToFloat64(s.metrics.cycles), "the shortage has begun a cycle")
			require.Equal(t, logs, logsInTrash(s), "after a shortage of %v", lasts)
		})
	}
}

func TestTrimmedAndDeletedLogYields(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := &diskOfFragments{most: 1}
		disk.shortfall.Store(1 << 20)
		w, s, logs := withTrash(t, 2, Config{Space: disk})
		disk.w = w
		trim := fsm.NewTrim(logs[0], w.Tail(logs[0]), w.Tail(logs[0]))
		fsm.KeepInTrash(trim, &fsmpb.KeepInTrash{TimeMicros: time.Now().UnixMicro()})
		w.Must(trim)
		deleteToTrash(w, logs[0])
		require.Len(t, s.trashItems(), 2)
		runInBackground(t, s)
		time.Sleep(2 * fullPause)
		require.NoError(t, disk.Full())
	})
}

func TestWithoutSmallest(t *testing.T) {
	chosen := func(least uint64, bytes ...uint64) (ids []int) {
		var items []*fsm.TrashItem
		sizes := make(map[fragment.LogID]uint64)
		for i, size := range bytes {
			items = append(items, &fsm.TrashItem{ID: fragment.LogID(i)})
			sizes[fragment.LogID(i)] = size
		}
		for _, item := range withoutSmallest(items, sizes, least) {
			ids = append(ids, int(item.ID))
		}
		return ids
	}
	require.Empty(t, chosen(100, 8, 50))
	require.Equal(t, []int{1, 2}, chosen(100, 8, 500, 200))
	require.Equal(t, []int{0, 1}, chosen(100, 40, 40, 40, 40), "small items add up, and the newest stay")
	require.Equal(t, []int{1}, chosen(0, 8, 5000), "a large item goes first")
	require.Equal(t, []int{0, 1}, chosen(0, 0, 0), "a disk may lack inodes, not bytes")
}
