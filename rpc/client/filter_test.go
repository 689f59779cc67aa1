package client_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
)

// An older node must refuse a filter, and not answer with all entries.
func TestFilterAtAnOlderNode(t *testing.T) {
	s := (&fake{cluster: "c"}).serve(t).client(t)
	_, err := s.Filter(t.Context(), api.FilterRequest{ReadRequest: api.ReadRequest{Log: 1}, Where: "size > 1"})
	require.ErrorIs(t, err, api.ErrInvalid)
	require.ErrorContains(t, err, "too old to filter")
}
