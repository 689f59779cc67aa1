package wal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/metadata"
)

// ValueSpans keeps trims from cutting through large values. It records the values' spans in the metadata, closes the spans
// that were abandoned, looks for a value at a trim point, and searches for the values whose spans a recovery has lost.
// Any node can do that. Safe for concurrent use.
type ValueSpans struct {
	meta *metadata.Client
	logs *Service
	// pending is the result of selectPending, kept from call to call.
	pending *fsm.Selection
}

// Values returns the calls that keep large values whole. It is for the router and the node.
func (s *Service) Values() ValueSpans { return s.values }

// selectPending selects the logs that Expire or SearchAll must look at.
func selectPending() *fsm.Selection {
	return fsm.Select(func(l *fsm.Log) bool {
		return l.UnknownValuesFrom() != 0 || slices.ContainsFunc(l.ValueSpans, isUnfinishedSpan)
	})
}

// SetValueSpan implements logservice.Appends. The caller vouches that the log has reached x.Last.
func (s ValueSpans) SetValueSpan(ctx context.Context, x largevalue.Span) error {
	command := fsm.NewCloseValueSpan(x.Log, x.Value, x.First, x.Last)
	if x.Open {
		command = fsm.NewOpenValueSpan(x.Log, x.Value, x.First, fragment.Micros(time.Now().UnixMicro()))
	}
	_, err := s.meta.Propose(ctx, command)
	return metadata.Harmless(metadata.Refusal(err))
}

// trimPoint returns the LSN to propose for a trim before an LSN. The metadata apply the spans. A trim past a
// hold is refused even if it would end earlier, so that the answer does not depend on the entries.
func (s ValueSpans) trimPoint(ctx context.Context, log fragment.LogID, before fragment.LSN) (fragment.LSN, error) {
	start, err := s.start(ctx, log, before)
	if err != nil || start == before {
		return start, err
	}
	s.meta.CatchUp(ctx)
	m, err := s.meta.Log(log)
	if err != nil {
		return 0, err
	}
	if hold, held := m.TrimLimit(); held && before > hold.From {
		return 0, &api.HeldError{Log: m.Name, Hold: hold}
	}
	return start, nil
}

// start is largevalue.Start, but reads nothing if no value can lie before lsn. It first searches for unknown values.
func (s ValueSpans) start(ctx context.Context, log fragment.LogID, lsn fragment.LSN) (fragment.LSN, error) {
	m, err := s.meta.Log(log)
	if err != nil || lsn <= m.Start() || fsm.Internal(m.Name) {
		return lsn, err
	}
	if err := s.search(ctx, log, time.Time{}); err != nil {
		return 0, err
	}
	return largevalue.Start(ctx, s.logs, log, lsn)
}

// openSpans returns the spans of a log's unfinished values, as this node knows them.
func (s ValueSpans) openSpans(log fragment.LogID) []fsm.ValueSpan {
	m, err := s.meta.Log(log)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(m.ValueSpans), func(x fsm.ValueSpan) bool { return !isUnfinishedSpan(x) })
}

func isUnfinishedSpan(x fsm.ValueSpan) bool { return x.Open() && x.Value != fsm.UnknownValues }

// closeSpans closes the open spans of programs that append no more. Each may have stored its final entry before tail.
func (s ValueSpans) closeSpans(ctx context.Context, log fragment.LogID, open []fsm.ValueSpan, tail fragment.LSN) error {
	for _, x := range open {
		closed := largevalue.Span{Log: log, Value: x.Value, First: x.First}
		if x.First < tail {
			closed.Last = tail - 1
		}
		if err := s.SetValueSpan(ctx, closed); err != nil {
			return err
		}
	}
	return nil
}

// Expire closes the spans that were not renewed for largevalue.IdleMax. A program that still appends
// its value opens the span again, and gets an error if a trim has cut the value meanwhile.
func (s ValueSpans) Expire(ctx context.Context) error {
	cutoff := fragment.Micros(time.Now().Add(-largevalue.IdleMax).UnixMicro())
	idle := map[fragment.LogID][]fsm.ValueSpan{}
	s.meta.View(func(st *fsm.State) {
		for l := range s.pending.Logs(st) {
			for _, x := range l.ValueSpans {
				if isUnfinishedSpan(x) && x.Renewed < cutoff {
					idle[l.ID] = append(idle[l.ID], x)
				}
			}
		}
	})
	var failures []error
	for log, open := range idle {
		tail, _, err := s.logs.Tail(ctx, log, api.Level{Linearizable: true, Uploaded: true})
		if err == nil {
			err = s.closeSpans(ctx, log, open, tail)
		}
		if err != nil && !errors.Is(err, api.ErrDeleted) {
			failures = append(failures, fmt.Errorf("expire the unfinished large values of log %d: %w", log, err))
		}
	}
	return errors.Join(failures...)
}
