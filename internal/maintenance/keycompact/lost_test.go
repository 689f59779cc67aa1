package keycompact

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// lossyLog has lost some single entries, each in an object that is named by its LSN.
type lossyLog struct {
	Logs
	api.Stream
	lost []fragment.LSN
}

func (l lossyLog) Read(context.Context, api.ReadRequest) (api.Stream, error) { return &l, nil }
func (*lossyLog) Close() error                                               { return nil }

func (l *lossyLog) Next(context.Context) (api.Chunk, error) {
	if len(l.lost) == 0 {
		return api.Chunk{}, io.EOF
	}
	lsn := l.lost[0]
	l.lost = l.lost[1:]
	return api.Chunk{}, &api.DataLossError{From: lsn, To: lsn + 1, Object: fmt.Sprint(uint64(lsn))}
}

func TestEntriesWithoutAMarkerWaitForEveryLossThatMayHaveIt(t *testing.T) {
	for name, c := range map[string]struct {
		lost     []fragment.LSN
		accepted fsm.Ranges
		passes   bool
	}{
		"none is accepted":       {[]fragment.LSN{5, 9}, nil, false},
		"the later is accepted":  {[]fragment.LSN{5, 9}, fsm.Ranges{{From: 9, To: 10}}, false},
		"the first is accepted":  {[]fragment.LSN{5, 9}, fsm.Ranges{{From: 5, To: 6}}, false},
		"the first was put back": {[]fragment.LSN{9}, fsm.Ranges{{From: 9, To: 10}}, false},
		"both are accepted":      {[]fragment.LSN{5, 9}, fsm.Ranges{{From: 5, To: 6}, {From: 9, To: 10}}, true},
	} {
		v := &visit{Cleaner: &Cleaner{cfg: Config{Logs: &lossyLog{lost: c.lost}}}, log: &fsm.Log{First: 1}, losses: losses{accepted: c.accepted}}
		err := v.passLoss(t.Context(), &api.DataLossError{From: 2, To: 3, Object: "5", Err: visibility.ErrMarkerLost})
		if c.passes {
			require.NoError(t, err, name)
		} else {
			require.ErrorAs(t, err, new(*api.DataLossError), name)
		}
	}
}
