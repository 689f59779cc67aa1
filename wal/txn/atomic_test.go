package txn

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// request has one entry of so many bytes for each of some logs.
func request(logs, bytes int) api.AtomicRequest {
	r := api.AtomicRequest{ID: "x"}
	for log := range fragment.LogID(logs) {
		r.Parts = append(r.Parts, api.AtomicPart{Log: log + 1, Entries: []fragment.Entry{{Data: make([]byte, bytes)}}})
	}
	return r
}

func TestLimitsOfAnAtomicAppend(t *testing.T) {
	withHeader := request(2, 10)
	withHeader.Parts[1].Entries[0].Headers = []fragment.Header{{Key: "key", Value: []byte("value")}}
	size, err := CheckAtomic(withHeader)
	require.NoError(t, err)
	require.Equal(t, 2*(12+10)+12+3+5, size)

	for _, r := range []api.AtomicRequest{request(AtomicLogsMax, 0), request(2, AtomicBytesMax/2-12)} {
		_, err := CheckAtomic(r)
		require.NoError(t, err, "at the limit")
	}
	manyEntries, largeHeader := request(1, 0), request(1, 0)
	manyEntries.Parts[0].Entries = make([]fragment.Entry, AtomicItemsMax+1)
	largeHeader.Parts[0].Entries[0].Headers = []fragment.Header{{Value: make([]byte, fragment.HeaderBytesMax)}}
	for want, r := range map[api.LimitError]api.AtomicRequest{
		{What: "logs of an atomic append", Limit: 256, Value: 257}:                        request(257, 0),
		{What: "bytes of an atomic append", Limit: 10 << 20, Value: 10<<20 + 1}:           request(1, 10<<20+1-12),
		{What: "bytes of an atomic append", Limit: 10 << 20, Value: 12_000_024}:           request(2, 6_000_000),
		{What: "entries and headers of an atomic append", Limit: 100_000, Value: 100_001}: manyEntries,
		{What: "entry header bytes", Limit: 16 << 10, Value: 16<<10 + 4}:                  largeHeader,
	} {
		_, err := CheckAtomic(r)
		require.Equal(t, &want, err)
	}
}

func TestMalformedAtomicAppend(t *testing.T) {
	for says, change := range map[string]func(*api.AtomicRequest){
		"without entries":  func(r *api.AtomicRequest) { r.Parts = nil },
		"part 2 of":        func(r *api.AtomicRequest) { r.Parts[1].Entries = nil },
		"parts 1 and 3 of": func(r *api.AtomicRequest) { r.Parts[2].Log = r.Parts[0].Log },
		"transactional id": func(r *api.AtomicRequest) { r.ID = "" },
	} {
		r := request(3, 1)
		change(&r)
		_, err := CheckAtomic(r)
		require.ErrorIs(t, err, api.ErrInvalid, says)
		require.ErrorContains(t, err, says)
	}
}

func TestTransactionalIDs(t *testing.T) {
	for _, id := range []string{"x", "Bücher 1/2", strings.Repeat("x", 512)} {
		require.NoError(t, CheckID(id))
	}
	for _, id := range []string{"", "a\nb", "\xff", strings.Repeat("x", 513)} {
		require.ErrorIs(t, CheckID(id), api.ErrInvalid, "%q", id)
	}
}

func TestOnlyARefusalThatLastsEndsADoubt(t *testing.T) {
	for _, same := range []error{nil, &api.TailError{Want: 3, Tail: 4}, &api.SequenceError{Have: 1, Last: 2}, &api.FencedError{What: "generation", Have: 1, Want: 2}, api.ErrUncertain} {
		require.Equal(t, same, AfterDoubt(same))
	}
	for _, passing := range []error{&api.TailError{Want: 4, Tail: 3}, api.ErrUnavailable, &api.BusyError{}, &api.FencedError{What: "generation", Want: 2}} {
		err := AfterDoubt(passing)
		require.ErrorIs(t, err, api.ErrUncertain)
		require.False(t, errors.Is(err, passing), "a caller would take %v for a refusal", passing)
	}
}
