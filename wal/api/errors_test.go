package api_test

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Clients decide by errors.Is whether to retry, and released ones know only the older errors. So each error must
// match exactly what its comment says.
func TestWhatEachErrorMatches(t *testing.T) {
	alsoMatches := map[error][]error{
		api.ErrNotFound:        {fs.ErrNotExist},
		api.ErrDeleted:         {api.ErrNotFound, fs.ErrNotExist},
		api.ErrExists:          {fs.ErrExist},
		api.ErrClosed:          nil,
		api.ErrUnavailable:     nil,
		api.ErrMoved:           nil,
		api.ErrUncertain:       nil,
		api.ErrUnknownProducer: nil,
		api.ErrStored:          nil,
		api.ErrInvalid:         nil,
		api.ErrLogClosed:       {api.ErrInvalid},
		api.ErrKey:             {api.ErrInvalid},
		api.ErrErased:          {api.ErrKey, api.ErrInvalid},
		api.ErrArchived:        {api.ErrInvalid},
		api.ErrForbidden:       nil,
		api.ErrNotAllowed:      nil,
		api.ErrUnauthenticated: {api.ErrNotAllowed},
		api.ErrGCPaused:        nil,

		&api.BusyError{}:      {api.ErrUnavailable},
		&api.LagError{}:       {api.ErrUnavailable},
		&api.ElsewhereError{}: {api.ErrMoved},
		&api.DataLossError{Err: fragment.ErrCorrupt}: {fragment.ErrCorrupt},
		&api.FencedError{}:                           nil,
		&api.TailError{}:                             nil,
		&api.TrimmedError{}:                          nil,
		&api.BeyondTailError{}:                       nil,
		&api.SequenceError{}:                         nil,
		&api.LimitError{}:                            nil,
		&api.WrongClusterError{}:                     nil,
		&api.StaleError{}:                            nil,
		&api.HeldError{}:                             nil,
		&api.LevelError{}:                            nil,
		&api.IncompleteError{}:                       nil,

		fs.ErrNotExist:      nil,
		fs.ErrExist:         nil,
		fragment.ErrCorrupt: nil,
	}
	for err, also := range alsoMatches {
		for target := range alsoMatches {
			want := err == target || slices.Contains(also, target)
			require.Equal(t, want, errors.Is(fmt.Errorf("wrapped: %w", err), target), "whether %q matches %q", err, target)
		}
	}
}

// The numbers of an error differ, so that two which change places are noticed. A text that ends in … is only the start.
func TestErrorTexts(t *testing.T) {
	for want, err := range map[string]error{
		"log deleted": api.ErrDeleted,

		"fenced: producer epoch 1 is over, the log is at 2":          &api.FencedError{What: "producer epoch", Have: 1, Want: 2},
		"fenced: term 1 is over, the log is at 2":                    &api.FencedError{What: "term", Have: 1, Want: 2},
		"fenced: generation 1 is over, the log is at 2":              &api.FencedError{What: "generation", Have: 1, Want: 2},
		"fenced: the cursor is at epoch 2, not 1: …":                 &api.FencedError{What: "cursor epoch", Have: 1, Want: 2},
		"fenced: the log is at term 2, and an exclusive …":           &api.FencedError{What: "term", Want: 2},
		"fenced: an exclusive writer took the log (generation 2); …": &api.FencedError{What: "generation", Want: 2},
		"tail is 7, not 5":                                             &api.TailError{Want: 5, Tail: 7},
		"LSN 5 is trimmed, the first left is 7":                        &api.TrimmedError{LSN: 5, First: 7},
		"LSN 7 is beyond the durable tail 5":                           &api.BeyondTailError{LSN: 7, Tail: 5},
		"sequence 7 does not follow 5, the producer's last":            &api.SequenceError{Have: 7, Last: 5},
		"sequence 5 is stored with other bytes (the producer is at 7)": &api.SequenceError{Have: 5, Last: 7, Conflict: true},
		"entry bytes: 7 is over the limit of 5":                        &api.LimitError{What: "entry bytes", Limit: 5, Value: 7},
		"unavailable: the queue is full":                               &api.BusyError{What: "the queue is full"},
		"the log is written by node n":                                 &api.ElsewhereError{Node: "n"},
		"the log is written by node n, at host:1":                      &api.ElsewhereError{Node: "n", Addr: "host:1"},
		"version is at 7, not 5: changed in between":                   &api.StaleError{What: "version", Have: 5, Want: 7},
		"this needs feature level 5, the cluster is at 4: …":           &api.LevelError{Need: 5, Have: 4},
		"data loss: log 3, LSNs [5, 7), object key: too short":         &api.DataLossError{Log: 3, From: 5, To: 7, Object: "key", Err: errors.New("too short")},

		"the node that answers belongs to another cluster, c: dial again":                    &api.WrongClusterError{Have: "c"},
		"what this node knows of the log is 7s old, at most 5s was asked for":                &api.LagError{Age: 7 * time.Second, MaxLag: 5 * time.Second},
		"named producers of a log: 7 is over the limit of 5 (named_producers_max); delete …": &api.LimitError{What: "named producers of a log", Limit: 5, Value: 7},

		`hold "h" keeps log "l" from LSN 5 on: release it first (wpd log release l h)`: &api.HeldError{Log: "l", Hold: api.Hold{Name: "h", From: 5}},

		"the cluster was restored from an older copy, which lacked LSNs [5, 7); new entries get the LSNs from 5 on": &api.BeyondTailError{LSN: 7, Tail: 5, Restored: true},
	} {
		got := err.Error()
		if start, shortened := strings.CutSuffix(want, "…"); shortened && strings.HasPrefix(got, start) {
			continue
		}
		require.Equal(t, want, got)
	}
}

func TestIncompleteErrorNamesTwentyLogs(t *testing.T) {
	var logs []string
	for n := 1; n <= 21; n++ {
		logs = append(logs, fmt.Sprint("log", n))
	}
	require.Regexp(t, `: log1, log2$`, (&api.IncompleteError{Logs: logs[:2]}).Error())
	require.Regexp(t, `: log1, .*, log20$`, (&api.IncompleteError{Logs: logs[:20]}).Error())
	require.Regexp(t, `: log1, .*, log20 and 1 more$`, (&api.IncompleteError{Logs: logs}).Error())
}
