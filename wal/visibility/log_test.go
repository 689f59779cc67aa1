package visibility

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// testLog has one entry in each batch, from LSN 1 on.
type testLog struct {
	batches []fragment.Batch
	lost    map[fragment.LSN]bool
	state   *fragment.TxnState
}

// newLog builds a log from a word for each entry. "-" is in no transaction, and "a" is in that of producer a.
// "a+" is its commit marker, and "a!" its abort marker. An entry whose word ends in "?" is lost.
func newLog(t *testing.T, script string) *testLog {
	l := &testLog{lost: map[fragment.LSN]bool{}}
	for i, word := range strings.Fields(script) {
		lsn := fragment.LSN(i + 1)
		word, l.lost[lsn] = strings.CutSuffix(word, "?")
		producer := int64(word[0])
		open, isOpen := l.state.Find(producer)

		var builder fragment.BatchBuilder
		require.NoError(t, builder.Add(nil, []byte(word)))
		b := builder.Finish(fragment.BatchMeta{})
		switch {
		case word == "-":
		case len(word) > 1:
			commit := word[1] == '+'
			b = fragment.NewMarker(open.First, commit, 0)
			l.state = l.state.End(open.First, lsn, commit)
		case isOpen:
			b.SetTxn(open.First)
		default:
			b.SetTxn(lsn)
			l.state = l.state.Begin(fragment.OpenTxn{First: lsn, Producer: producer})
		}
		b.Stamp(fragment.Stamp{Log: 1, Attachment: 1, Epoch: 1, From: lsn, Time: 1})
		l.batches = append(l.batches, b)
	}
	return l
}

func (l *testLog) tail() fragment.LSN { return fragment.LSN(len(l.batches)) + 1 }

func lossAt(lsn fragment.LSN) *api.DataLossError {
	return &api.DataLossError{Log: 1, From: lsn, To: lsn + 1, Object: "the lost object"}
}
