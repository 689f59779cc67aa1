// MERGED Package values keeps trims from cutting through large values. It records the values' spans in the metadata,
// closes the spans that were abandoned, looks for a value at a trim point, and searches for the values whose spans
// a recovery has lost. Any node can do that.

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

// valueLogs are the calls of logservice.Logs that this package needs.
type valueLogs interface {
	largevalue.Logs
	Tail(ctx context.Context, log fragment.LogID, level api.Level) (fragment.LSN, time.Duration, error)
}

// valueSpans is safe for concurrent use.
type valueSpans struct {
	Meta *metadata.Client
	Logs valueLogs
	// Pending is the result of SelectPending, kept from call to call.
	Pending *fsm.Selection
}

// SelectPending selects the logs that Expire or SearchAll must look at.
func SelectPending() *fsm.Selection {
	return fsm.Select(func(l *fsm.Log) bool {
		return l.UnknownValuesFrom() != 0 || slices.ContainsFunc(l.ValueSpans, unfinished)
	})
}

// SetValueSpan implements logservice.Appends. The caller vouches that the log has reached x.Last.
func (s valueSpans) SetValueSpan(ctx context.Context, x largevalue.Span) error {
	command := fsm.NewCloseValueSpan(x.Log, x.Value, x.First, x.Last)
	if x.Open {
		command = fsm.NewOpenValueSpan(x.Log, x.Value, x.First, fragment.Micros(time.Now().UnixMicro()))
	}
	_, err := s.Meta.Propose(ctx, command)
	return metadata.Harmless(metadata.Refusal(err))
}

// TrimPoint returns the LSN to propose for a trim before an LSN. The metadata apply the spans. A trim past a
// hold is refused even if it would end earlier, so that the answer does not depend on the entries.
func (s valueSpans) TrimPoint(ctx context.Context, log fragment.LogID, before fragment.LSN) (fragment.LSN, error) {
	start, err := s.Start(ctx, log, before)
	if err != nil || start == before {
		return start, err
	}
	s.Meta.CatchUp(ctx)
	m, err := s.Meta.Log(log)
	if err != nil {
		return 0, err
	}
	if hold, held := m.TrimLimit(); held && before > hold.From {
		return 0, &api.HeldError{Log: m.Name, Hold: api.Hold(hold)}
	}
	return start, nil
}

// Start is largevalue.Start, but reads nothing if no value can lie before lsn. It first searches for unknown values.
func (s valueSpans) Start(ctx context.Context, log fragment.LogID, lsn fragment.LSN) (fragment.LSN, error) {
	m, err := s.Meta.Log(log)
	if err != nil || lsn <= m.Start() || fsm.Internal(m.Name) {
		return lsn, err
	}
	if err := s.search(ctx, log, time.Time{}); err != nil {
		return 0, err
	}
	return largevalue.Start(ctx, s.Logs, log, lsn)
}

// OpenSpans returns the spans of a log's unfinished values, as this node knows them.
func (s valueSpans) OpenSpans(log fragment.LogID) []fsm.ValueSpan {
	m, err := s.Meta.Log(log)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(m.ValueSpans), func(x fsm.ValueSpan) bool { return !unfinished(x) })
}

func unfinished(x fsm.ValueSpan) bool { return x.Open() && x.Value != fsm.UnknownValues }

// Close closes the open spans of programs that append no more. Each may have stored its final entry before tail.
func (s valueSpans) Close(ctx context.Context, log fragment.LogID, open []fsm.ValueSpan, tail fragment.LSN) error {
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
func (s valueSpans) Expire(ctx context.Context) error {
	cutoff := fragment.Micros(time.Now().Add(-largevalue.IdleMax).UnixMicro())
	idle := map[fragment.LogID][]fsm.ValueSpan{}
	s.Meta.View(func(st *fsm.State) {
		for l := range s.Pending.Logs(st) {
			for _, x := range l.ValueSpans {
				if unfinished(x) && x.Renewed < cutoff {
					idle[l.ID] = append(idle[l.ID], x)
				}
			}
		}
	})
	var failures []error
	for log, open := range idle {
		tail, _, err := s.Logs.Tail(ctx, log, api.Level{Linearizable: true, Uploaded: true})
		if err == nil {
			err = s.Close(ctx, log, open, tail)
		}
		if err != nil && !errors.Is(err, api.ErrDeleted) {
			failures = append(failures, fmt.Errorf("expire the unfinished large values of log %d: %w", log, err))
		}
	}
	return errors.Join(failures...)
}
