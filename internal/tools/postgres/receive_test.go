package postgres

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
)

// logAtTerm refuses the first open as fenced, and ends the test's call at the second.
type logAtTerm struct {
	servicetest.Stub
	term  uint64
	given []uint64
}

var errSecondOpen = errors.New("the second open")

func (l *logAtTerm) Lookup(context.Context, string) (logservice.Found, error) {
	return logservice.Found{ID: 1}, nil
}

func (l *logAtTerm) OpenProducer(_ context.Context, r api.OpenRequest) (api.Opened, error) {
	given := r.Term
	l.given = append(l.given, given)
	if len(l.given) > 1 {
		return api.Opened{}, errSecondOpen
	}
	return api.Opened{}, &api.FencedError{What: "term", Have: given, Want: l.term}
}

func TestFenceMeetsATermOf64Bits(t *testing.T) {
	log := &logAtTerm{term: 1<<60 + 3}
	client := wpd.NewClient(log, func() error { return nil })
	require.ErrorIs(t, fence(t.Context(), client, "wal", 2), errSecondOpen)
	require.Equal(t, []uint64{2, log.term}, log.given)
	require.NoError(t, client.Close())
}
