package faults

import (
	"slices"

	"github.com/anishathalye/porcupine"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
)

// model is a log as a state machine, for the histories of one log that end with
// a read of all of it.
//
// What an append of unknown outcome does is open: it may take place whenever it
// likes, from its call to the end of the history, or never. To try all of that
// takes for ever. It is not necessary: the last read is a part of the history,
// it began when all other clients were done, and nothing is ever taken out of a
// log. So in every order that explains the history, the log is at each moment a
// beginning of what that read has shown, and its tail says which. An append of
// unknown outcome that the read has not shown did not take place before it;
// one that it has shown did so when the tail was where its entries are. Nothing
// is left to guess but the order, and no order is lost by it, nor won: TestModel
// compares this one with one that knows nothing of the last read.
//
// The state is the tail.
type model struct {
	log   []string           // its contents at last, from LSN 1
	place map[string]wpd.LSN // where each of them is
}

func newModel(log []string) *model {
	m := &model{log: log, place: make(map[string]wpd.LSN, len(log))}
	for i, e := range log {
		m.place[e] = wpd.LSN(i + 1)
	}
	return m
}

func (m *model) porcupine() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return wpd.LSN(1) },
		Step: func(state, input, _ any) (bool, any) {
			ok, tail := m.step(state.(wpd.LSN), input.(*operation))
			return ok, tail
		},
		Hash:              func(state any) uint64 { return uint64(state.(wpd.LSN)) * 0x9e3779b97f4a7c15 },
		DescribeOperation: func(input, _ any) string { return input.(*operation).String() },
	}
}

// step says whether an operation can have had its answer with the tail there,
// and where the tail is then.
func (m *model) step(tail wpd.LSN, o *operation) (bool, wpd.LSN) {
	if o.kind == appends {
		return m.append(tail, o)
	}
	switch {
	case o.tail != 0 && o.tail != tail, o.end() > tail:
		return false, tail
	case o.last > 0 && len(o.entries) < min(o.last, int(tail)-1):
		return false, tail
	}
	return m.has(o.lsn, o.entries), tail
}

func (m *model) append(tail wpd.LSN, o *operation) (bool, wpd.LSN) {
	at := m.place[o.entries[0]]
	if o.outcome == testcluster.Refused {
		told := o.tail == 0 || o.tail == tail && o.tail != o.ifTail
		return told && at == 0, tail
	}
	told := o.outcome != testcluster.Acknowledged || o.lsn == at
	held := o.ifTail == 0 || o.ifTail == at
	if !told || !held || at != tail || !m.has(at, o.entries) {
		return false, tail
	}
	return true, at + wpd.LSN(len(o.entries))
}

// never says whether an append of unknown outcome did not take place before the
// last read. It explains nothing, and conflicts with no other operation.
func (m *model) never(o *operation) bool {
	return o.kind == appends && o.outcome == testcluster.Unknown && m.place[o.entries[0]] == 0
}

// has says whether entries are in the log at an LSN.
func (m *model) has(lsn wpd.LSN, entries []string) bool {
	if len(entries) == 0 {
		return true
	}
	from, to := int(lsn)-1, int(lsn)-1+len(entries)
	return from >= 0 && to <= len(m.log) && slices.Equal(m.log[from:to], entries)
}
