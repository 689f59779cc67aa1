package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/streams"
)

// TestLastingErrorsAreFinal: clients repeat a request for ever after 429 and 5xx.
func TestLastingErrorsAreFinal(t *testing.T) {
	st := stream{Log: streams.Log{ID: 7}}
	lost := st.explain(fmt.Errorf("read: %w", &api.DataLossError{Log: 7, From: 3, To: 9, Object: "x"}))
	require.Equal(t, http.StatusGone, StatusOf(lost))
	require.ErrorContains(t, lost, "continues at offset 0000000000000000_0000000000000008_000000007")
	require.Equal(t, lost, st.explain(lost))
	require.Equal(t, http.StatusUnprocessableEntity, StatusOf(&api.LevelError{Need: 3, Have: 2}))
	require.Equal(t, http.StatusUnprocessableEntity, StatusOf(&api.LimitError{What: "cursors of a log"}))
	require.Equal(t, http.StatusNotFound, StatusOf(checkName("__ds/subscriptions/x")))
}

// Live readers wait through exactly the errors that a new request would get as 503.
func TestLiveReadersRetryWhatIsUnavailable(t *testing.T) {
	busy := &api.BusyError{What: "memory"}
	for _, err := range []error{
		nil, api.ErrUnavailable, api.ErrMoved, api.ErrClosed, errShutdown, busy, context.Canceled, context.DeadlineExceeded,
		api.ErrUncertain, errors.Join(api.ErrUncertain, context.Canceled), errors.Join(api.ErrUnauthenticated, context.Canceled),
		&api.DataLossError{Err: api.ErrUnavailable}, api.ErrDeleted, api.ErrKey, &api.TrimmedError{},
	} {
		unavailable := StatusOf(err) == http.StatusServiceUnavailable
		require.Equal(t, unavailable, retries.Watch.Retries(err), err)
		require.Equal(t, unavailable && !errors.Is(err, busy), retries.FollowEntries.Retries(err), err)
	}
}
