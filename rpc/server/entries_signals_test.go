package server_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// entriesPage is a response of ReadEntries or FilterEntries.
type entriesPage interface {
	GetEntries() []*logv1.Entry
	GetNextLsn() uint64
	GetCaughtUp() bool
	GetClosed() bool
}

// follow opens a follower of the log "a" that asks for caught_up, with a filter or without.
func (w *streamWorld) follow(from logv1.ReadFrom, where string) (next func() (entriesPage, error)) {
	if where == "" {
		call, err := logv1.NewEntryServiceClient(w.cc).ReadEntries(w.t.Context(), &logv1.ReadEntriesRequest{
			Log: "a", From: from, Follow: true, ReportCaughtUp: true,
		})
		require.NoError(w.t, err)
		return func() (entriesPage, error) { return call.Recv() }
	}
	call, err := logv1.NewFilterServiceClient(w.cc).FilterEntries(w.t.Context(), &logv1.FilterEntriesRequest{
		Log: "a", From: from, Follow: true, ReportCaughtUp: true, Where: where,
	})
	require.NoError(w.t, err)
	return func() (entriesPage, error) { return call.Recv() }
}

func TestFollowerCatchesUpAndEndsWithItsLog(t *testing.T) {
	for name, where := range map[string]string{"all entries": "", "a filter": "lsn < 3"} {
		t.Run(name, func(t *testing.T) {
			inStreamWorld(t, func(t *testing.T, w *streamWorld) {
				caughtUpAtOnce := func(from logv1.ReadFrom) bool {
					first, err := w.follow(from, where)()
					require.NoError(t, err)
					return first.GetCaughtUp()
				}
				require.True(t, caughtUpAtOnce(logv1.ReadFrom_READ_FROM_EARLIEST), "the log is empty")
				for lsn := range uint64(3) {
					w.appendOnce(string(make([]byte, 50<<10)), lsn+1) // one to a response
				}
				require.True(t, caughtUpAtOnce(logv1.ReadFrom_READ_FROM_TAIL))

				next := w.follow(logv1.ReadFrom_READ_FROM_EARLIEST, where)
				for caughtUp := false; !caughtUp; {
					page, err := next()
					require.NoError(t, err)
					caughtUp = page.GetCaughtUp()
					require.Equal(t, page.GetNextLsn() == 4, caughtUp)
					require.False(t, page.GetClosed())
				}

				closed, err := logv1.NewLogServiceClient(w.cc).CloseLog(t.Context(), &logv1.CloseLogRequest{LogId: uint64(w.log.ID())})
				require.NoError(t, err)
				require.EqualValues(t, 4, closed.GetTailLsn())
				last, err := next()
				require.NoError(t, err)
				require.True(t, last.GetClosed())
				require.Empty(t, last.GetEntries())
				require.EqualValues(t, 4, last.GetNextLsn())
				_, err = next()
				require.Equal(t, io.EOF, err)
			})
		})
	}
}

func TestReadFromAFutureTimeResumes(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		since := time.Now().Add(time.Minute)
		w.appendOnce("early", 1)
		time.Sleep(time.Minute)
		w.appendOnce("in time", 2)
		w.appendOnce("beyond the limit", 3)
		call, err := logv1.NewEntryServiceClient(w.cc).ReadEntries(t.Context(), &logv1.ReadEntriesRequest{
			Log: "a", From: logv1.ReadFrom_READ_FROM_LSN, Value: 1, TimeMicros: since.UnixMicro(), Limit: 1,
		})
		require.NoError(t, err)
		var texts []string
		for page, err := call.Recv(); err != io.EOF; page, err = call.Recv() {
			require.NoError(t, err)
			require.Nil(t, page.CaughtUp, "the request has not asked")
			for _, e := range page.GetEntries() {
				texts = append(texts, string(e.GetData()))
			}
		}
		require.Equal(t, []string{"in time"}, texts)
	})
}

func TestFilterReturnsLargeValues(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		writer, err := w.log.Writer(t.Context())
		require.NoError(t, err)
		const size = 600 << 10
		_, err = writer.AppendValue(t.Context(), bytes.NewReader(make([]byte, size)), []wpd.Header{{Key: "kind", Value: []byte("film")}})
		require.NoError(t, err)
		require.NoError(t, writer.Close())

		call, err := logv1.NewFilterServiceClient(w.cc).FilterEntries(t.Context(), &logv1.FilterEntriesRequest{
			Log: "a", Where: `headers["kind"] == "film"`, LargeValues: true,
		})
		require.NoError(t, err)
		var entries []*logv1.Entry
		for page, err := call.Recv(); err != io.EOF; page, err = call.Recv() {
			require.NoError(t, err)
			require.True(t, page.GetLargeValues())
			entries = append(entries, page.GetEntries()...)
		}
		require.Len(t, entries, 1)
		require.EqualValues(t, size, entries[0].GetValueBytes())
		require.Len(t, entries[0].GetHeaders(), 1, "only the value's own")
	})
}
