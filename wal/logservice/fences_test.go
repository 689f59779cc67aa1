package logservice

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
)

func TestOnlyALaterGenerationFencesForCertain(t *testing.T) {
	claim := Claim{Generation: 5}
	require.NoError(t, claim.CheckGeneration(5))
	for err, mayLag := range map[error]bool{
		claim.CheckGeneration(6): false,
		claim.CheckGeneration(4): true,
		api.ErrUnknownProducer:   true,
		api.ErrNotFound:          true,
		api.ErrDeleted:           false,
	} {
		require.Error(t, err)
		require.Equal(t, mayLag, ClaimMayLag(err), "%v", err)
	}
}

func TestASubsetAnswersOnlyItsClaims(t *testing.T) {
	var subset ClaimSubset
	subset.Add(2, Claim{Log: 7})
	subset.Add(0, Claim{Log: 8})
	all := make([]error, 3)
	subset.Answer(all, ClaimResults{Errors: []error{api.ErrDeleted, nil}}, nil)
	require.Equal(t, []error{nil, nil, api.ErrDeleted}, all)

	subset.Answer(all, ClaimResults{}, api.ErrNotFound)
	require.NoError(t, all[1])
	require.ErrorIs(t, all[0], api.ErrUnavailable)
	require.NotErrorIs(t, all[0], api.ErrNotFound, "a client would take that for the end of its Writer")
}
