package doctorcmd

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// history drives a ledger by hand.
type history struct {
	t       *testing.T
	ledger  *ledger
	stopped error
}

func newHistory(t *testing.T, limits proofRequests) *history {
	h := &history{t: t}
	h.ledger = newLedger("p/", limits, func(err error) { h.stopped = err })
	return h
}

// begin returns what ends the request.
func (h *history) begin(k kind, key, after string) func(answer) {
	q := request{Kind: k, Key: key, After: after}
	began, err := h.ledger.begin(q)
	require.NoError(h.t, err)
	return func(a answer) {
		a.Request = q
		a.Began = began
		h.ledger.end(a)
	}
}

func (h *history) create(key string, sum uint32) {
	h.begin(kindCreate, key, "")(answer{Outcome: succeeded, Content: content{Size: 5, Sum: sum}})
}

func (h *history) list(after string, whole bool, keys ...string) {
	h.begin(kindList, "p/", after)(answer{Outcome: succeeded, Whole: whole, Keys: keys})
}

func TestLedgerJudges(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*history)
		saw  string // "": no contradiction
	}{
		"another create succeeds": {func(h *history) { h.create("p/b", 2) }, "two different creates of b"},
		"a hedge succeeds":        {func(h *history) { h.create("p/b", 1) }, ""},
		"a read finds nothing":    {func(h *history) { h.begin(kindRead, "p/b", "")(answer{Outcome: missing}) }, "has lost b"},
		"a read fails":            {func(h *history) { h.begin(kindRead, "p/b", "")(answer{Outcome: failed}) }, ""},
		"a read finds another size": {func(h *history) {
			h.begin(kindRead, "p/b", "")(answer{Outcome: succeeded, Content: content{Size: 4}})
		}, "has changed b"},
		"requests overlap a create": {func(h *history) {
			read, list := h.begin(kindRead, "p/c", ""), h.begin(kindList, "p/", "")
			h.create("p/c", 1)
			read(answer{Outcome: missing})
			list(answer{Outcome: succeeded, Whole: true, Keys: []string{"p/b"}})
		}, ""},
		"a delete has begun": {func(h *history) {
			read := h.begin(kindRead, "p/b", "")
			h.begin(kindDelete, "p/b", "")
			read(answer{Outcome: missing})
			h.create("p/b", 2)
			h.list("", true)
		}, ""},
		"a whole listing lacks it":  {func(h *history) { h.list("", true, "p/a") }, "lacked b"},
		"a listing skips it":        {func(h *history) { h.list("", false, "p/a", "p/c") }, "lacked b"},
		"a listing is left earlier": {func(h *history) { h.list("", false, "p/a") }, ""},
		"a listing begins after it": {func(h *history) { h.list("p/b", true) }, ""},
		"a listing is out of order": {func(h *history) { h.list("", true, "p/b", "p/a") }, "not in the order"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHistory(t, proofRequests{Create: 9, Read: 9, List: 9, Delete: 9})
			h.create("p/b", 1)
			c.then(h)
			if c.saw == "" {
				require.NoError(t, h.stopped)
			} else {
				require.ErrorContains(t, h.stopped, c.saw)
			}
		})
	}
}

func TestLedgerRefuses(t *testing.T) {
	h := newHistory(t, proofRequests{Create: 1, Delete: 1})
	_, err := h.ledger.begin(request{Kind: kindDelete, Key: "other"})
	require.ErrorContains(t, err, "outside the run's prefix")
	require.Equal(t, err, h.stopped)

	h.create("p/a", 1)
	_, err = h.ledger.begin(request{Kind: kindCreate, Key: "p/b"})
	require.ErrorIs(t, err, errLimit)
	require.ErrorIs(t, h.stopped, errLimit)
	require.Equal(t, proofRequests{Create: 1}, h.ledger.made)
}
