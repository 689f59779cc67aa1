package wal

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

const (
	// searchStepTime is how long a search reads before it records its progress.
	searchStepTime = 10 * time.Second
	// searchAllTime is how long SearchAll begins new steps, so that a large log does not hold up a cycle.
	searchAllTime = time.Minute
)

// SearchAll goes on with the search of each log that has the span of fsm.UnknownValues.
func (s ValueSpans) SearchAll(ctx context.Context) error {
	var logs []*fsm.Log
	s.meta.View(func(st *fsm.State) {
		for l := range s.pending.Logs(st) {
			if l.UnknownValuesFrom() != 0 {
				logs = append(logs, l)
			}
		}
	})
	// Logs that fail slowly must not use up the time of the same other logs in every call.
	rand.Shuffle(len(logs), func(i, j int) { logs[i], logs[j] = logs[j], logs[i] })
	until := time.Now().Add(searchAllTime)
	var failures []error
	for _, l := range logs {
		err := s.search(ctx, l.ID, until)
		hasRetention := l.Config.RetentionAge > 0 || l.Config.RetentionBytes > 0
		if errors.Is(err, api.ErrKey) && !hasRetention { // only a trim needs the search, and that gets the error
			continue
		}
		gone := errors.Is(err, api.ErrDeleted) || errors.Is(err, api.ErrErased) // a recovery can bring an erased log back
		if err != nil && !gone {
			failures = append(failures, err)
		}
	}
	return errors.Join(failures...)
}

// search records the spans of a log's unknown values. It begins no step after until, unless that is zero.
// Several nodes may search at once, which only repeats work.
func (s ValueSpans) search(ctx context.Context, log fragment.LogID, until time.Time) error {
	for until.IsZero() || time.Now().Before(until) {
		m, err := s.meta.Log(log)
		if err != nil || m.UnknownValuesFrom() == 0 {
			return err
		}
		if err := s.searchStep(ctx, m); err != nil {
			return fmt.Errorf("search log %q for the large values that a trim must keep whole: %w", m.Name, err)
		}
	}
	return nil
}

func (s ValueSpans) searchStep(ctx context.Context, m *fsm.Log) error {
	tail, _, err := s.logs.Tail(ctx, m.ID, api.Level{Linearizable: true})
	if err != nil {
		return err
	}
	from := max(m.UnknownValuesFrom(), m.Start())
	step, cancel := context.WithTimeout(ctx, searchStepTime)
	defer cancel()
	spans, next, err := largevalue.Search(step, s.logs, m.ID, from, tail)
	switch {
	case err != nil && (step.Err() == nil || ctx.Err() != nil):
		return err
	case err != nil && next == from:
		return fmt.Errorf("%w: LSN %d was not read within %v", api.ErrUnavailable, from, searchStepTime)
	}
	rest := largevalue.Span{Log: m.ID, Value: fsm.UnknownValues}
	if next < tail {
		rest.First = next
		rest.Open = true
	}
	for _, x := range append(spans, rest) {
		if err := s.SetValueSpan(ctx, x); err != nil {
			return err
		}
	}
	return nil
}
