package gc

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestRecordsOfDeletedLogsExpire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, logs := withTrash(t, 4, Config{})
		runInBackground(t, s)
		deleteAt := func(log fragment.LogID, at time.Time) {
			c := fsm.NewDeleteLog(log)
			w.View(func(m *fsm.State) { fsm.DateDeletion(m, c, fragment.Micros(at.UnixMicro())) })
			w.Must(c)
		}
		recorded := func() (logs []fragment.LogID) {
			w.View(func(m *fsm.State) {
				for x := range fsm.DeletedSince(m, 0) {
					logs = append(logs, x.ID)
				}
			})
			return logs
		}
		deleteAt(logs[0], time.Now())
		deleteAt(logs[1], time.Now().AddDate(10, 0, 0)) // by a wrong clock
		time.Sleep(day / 2)
		deleteAt(logs[2], time.Now())
		time.Sleep(day)
		deleteAt(logs[3], time.Now())
		time.Sleep(day / 2)

		requests, changed := allRequests(w), w.Changed()
		time.Sleep(fsm.DeletedLogsAge - day - interval)
		require.Equal(t, logs, recorded())
		require.Equal(t, requests, allRequests(w), "records that wait cost no request")
		require.Equal(t, changed, w.Changed(), "and no command")

		time.Sleep(3 * interval)
		require.Equal(t, logs[3:], recorded(), "all that are old enough go in one step")

		time.Sleep(2 * day)
		require.Empty(t, recorded())
		stored, err := checkpoint.List(t.Context(), w.Store)
		require.NoError(t, err)
		for _, id := range stored {
			m, err := checkpoint.Read(t.Context(), w.Store, id, nil)
			require.NoError(t, err)
			require.Empty(t, slices.Collect(fsm.DeletedSince(m, 0)), "%s keeps a name", id.Key())
		}
	})
}
