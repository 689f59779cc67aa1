package faults

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
)

// naive is a log as a state machine that knows nothing but its contents: an
// append of unknown outcome takes place or not, and both are tried. Entries are
// single letters, and the state is the word that they make.
func naive() porcupine.Model {
	m := porcupine.NondeterministicModel{
		Init: func() []any { return []any{""} },
		Step: func(state, input, _ any) []any { return naiveStep(state.(string), input.(*operation)) },
	}
	return m.ToModel()
}

func naiveStep(log string, o *operation) []any {
	tail, entries := wpd.LSN(len(log)+1), strings.Join(o.entries, "")
	fits := o.ifTail == 0 || o.ifTail == tail
	switch {
	case o.kind != appends:
		if o.tail != 0 && o.tail != tail || o.end() > tail || o.kind == reads && log[o.lsn-1:o.end()-1] != entries {
			return nil
		}
		return []any{log}
	case o.outcome == testcluster.Refused:
		if o.tail != 0 && (o.tail != tail || fits) {
			return nil
		}
		return []any{log}
	case o.outcome == testcluster.Unknown && fits:
		return []any{log, log + entries}
	case o.outcome == testcluster.Unknown:
		return []any{log}
	case !fits, o.outcome == testcluster.Acknowledged && o.lsn != tail:
		return nil
	}
	return []any{log + entries}
}

// smallHistory makes a little history that is linearizable: each operation takes place
// at its index, somewhere between its call and its return.
func smallHistory(rnd *rand.Rand) *history {
	const size = 8
	h, log, next := &history{}, "", 'a'
	for i := range size {
		tail := wpd.LSN(len(log) + 1)
		o := operation{call: int64(10*i - rnd.IntN(30)), ret: int64(10*i + 1 + rnd.IntN(30))}
		switch o.kind = kind(rnd.IntN(3)); o.kind {
		case appends:
			for range 1 + rnd.IntN(2) {
				o.entries = append(o.entries, string(next))
				next++
			}
			if rnd.IntN(3) == 0 {
				o.ifTail = max(1, tail-wpd.LSN(rnd.IntN(2)))
			}
			took := o.ifTail == 0 || o.ifTail == tail
			o.outcome = []testcluster.Outcome{testcluster.Acknowledged, testcluster.Unknown, testcluster.Stored}[rnd.IntN(3)]
			switch {
			case o.outcome == testcluster.Unknown:
				o.ret, took = 10*size+100, took && rnd.IntN(2) == 0
			case !took:
				o.outcome, o.tail = testcluster.Refused, tail
			case o.outcome == testcluster.Acknowledged:
				o.lsn = tail
			}
			if took {
				log += strings.Join(o.entries, "")
			}
		case tails:
			o.tail = tail
		case reads:
			o.lsn = 1 + wpd.LSN(rnd.IntN(int(tail)))
			o.entries = strings.Split(log[o.lsn-1:], "")
			o.tail = tail
		}
		h.ops = append(h.ops, o)
	}
	h.ops = append(h.ops, operation{
		kind: reads, call: 10*size + 50, ret: 10*size + 100, lsn: 1, entries: strings.Split(log, ""), tail: wpd.LSN(len(log) + 1),
	})
	return h
}

// change changes something about a history.
func change(rnd *rand.Rand, h *history) {
	last := len(h.ops) - 1
	o, p := &h.ops[rnd.IntN(last)], &h.ops[rnd.IntN(last)]
	some := wpd.LSN(1 + rnd.IntN(len(h.contents())+1))
	switch {
	case rnd.IntN(4) == 0 && o.ret <= 10*int64(last)+50 && p.ret <= 10*int64(last)+50:
		o.call, o.ret, p.call, p.ret = p.call, p.ret, o.call, o.ret
	case o.kind == tails:
		o.tail = some
	case o.kind == reads && len(o.entries) > 0 && rnd.IntN(2) == 0:
		o.entries = o.entries[:len(o.entries)-1]
		o.tail = o.end()
	case o.kind == reads:
		o.lsn = some
		o.tail = o.end()
	case o.outcome == testcluster.Acknowledged && rnd.IntN(2) == 0:
		o.lsn = some
	case o.outcome != testcluster.Unknown:
		o.outcome, o.lsn, o.tail = testcluster.Refused, 0, 0
	case len(h.contents()) > 0:
		all := h.contents()
		i, j := rnd.IntN(len(all)), rnd.IntN(len(all))
		all[i], all[j] = all[j], all[i]
	}
}

// TestModel: on little histories, right ones and wrong ones, the model that knows
// the end comes to the same verdicts as the one that does not, and tries all that
// appends of unknown outcome may have done.
func TestModel(t *testing.T) {
	verdicts := make(map[porcupine.CheckResult]int)
	for i := range uint64(5000) {
		rnd := rand.New(rand.NewPCG(fixedSeed(), i))
		h := smallHistory(rnd)
		for range rnd.IntN(3) {
			change(rnd, h)
		}
		want := porcupine.CheckOperationsTimeout(naive(), h.operations(func(*operation) bool { return false }), decideMax)
		if got := h.check(); got != want {
			t.Fatalf("seed %d, history %d: %v, without the last read %v:\n%s", fixedSeed(), i, got, want, h.lines(h.ops))
		}
		verdicts[want]++
	}
	t.Log(verdicts)
	require.Greater(t, verdicts[porcupine.Ok], 1000)
	require.Greater(t, verdicts[porcupine.Illegal], 1000)
	require.Zero(t, verdicts[porcupine.Unknown])
}
