package workloads

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
)

const (
	commandsPerSecond  = 50
	eventStoreRestarts = 15
	entityPrefix       = "entity/"
)

// An eventStore has a log for each entity. A command reads the entity's events, and appends one if no other came between.
type eventStore struct {
	*world
	entities []entity

	acknowledgedMu sync.Mutex
	acknowledged   map[eventID]time.Time // of commands; nil unless a measurement needs it
}

// An eventID names one event.
type eventID struct{ entity, lsn int }

type entity struct {
	turn   chan struct{} // holds a value while a command runs; a mutex would stop the bubble's clock
	events int           // that were acknowledged
}

func entityLog(i int) string { return fmt.Sprintf("%s%06d", entityPrefix, i) }

func newEventStore(t *testing.T, o options) *eventStore {
	require.Positive(t, o.logs, "-logs")
	s := &eventStore{world: newWorld(t, o, needs{}), entities: make([]entity, o.logs)}
	for i := range s.entities {
		s.entities[i].turn = make(chan struct{}, 1)
	}
	return s
}

func runEventStore(t *testing.T, o options) figures {
	require.Positive(t, o.probes, "-probes")
	s := newEventStore(t, o)
	s.live(life{load: s.serve, restart: s.restart, restarts: eventStoreRestarts})
	logs := s.existing()
	s.figure("logs", float64(len(logs)))
	s.figure("events a log", float64(s.appended.Load())/entryBytes/float64(len(logs)))
	s.waitFigures("read and append")
	s.trickleFigures()

	s.pauseGC()
	alone := s.readAlone("one read", logs)
	together := s.readAtRate(logs)
	s.figure("reads at 50 a second: p90, s", together.seconds(90))
	s.figure("reads at 50 a second ÷ alone, p90", together.seconds(90)/alone.seconds(90))

	s.restartAll() // so that the listing finds nothing in a cache
	took, gets := s.traced(func() { s.list(logs) })
	s.traceFigures("listing", took, gets)
	s.readAlone("one read after a restart", logs)

	s.runGC()
	s.pauseGC()
	s.readAlone("one read after gc run", logs)
	took, gets = s.traced(func() { s.readAll(logs) })
	s.traceFigures("reading all logs, 64 at a time", took, gets)
	return s.figures
}

func (s *eventStore) serve(stop <-chan struct{}) error {
	return atRate(s.ctx, stop, commandsPerSecond, func() func() error {
		i := s.rnd.IntN(len(s.entities))
		return func() error { return s.command(i) }
	})
}

func (s *eventStore) command(i int) error {
	e := &s.entities[i]
	e.turn <- struct{}{}
	defer func() { <-e.turn }()

	began := time.Now()
	next, err := s.read(i)
	if err != nil {
		return err
	}
	s.waited("read", began)
	err = s.append(i, next)
	if _, stale := errors.AsType[*wpd.TailError](err); stale {
		if next, err = s.read(i, wpd.Linearizable()); err != nil {
			return err
		}
		err = s.append(i, next)
		s.waited("read and append after a stale read", began)
	}
	if err != nil {
		return fmt.Errorf("append to %s: %w", entityLog(i), err)
	}
	s.waited("read and append", began)
	s.noteAcknowledged(eventID{i, next})

	e.events++
	if next != e.events {
		return fmt.Errorf("event %d of %s got LSN %d", e.events, entityLog(i), next)
	}
	s.appended.Add(entryBytes)
	return nil
}

func (s *eventStore) noteAcknowledged(id eventID) {
	s.acknowledgedMu.Lock()
	defer s.acknowledgedMu.Unlock()
	if s.acknowledged != nil {
		s.acknowledged[id] = time.Now()
	}
}

// read checks the events of an entity, and returns the next LSN.
func (s *eventStore) read(i int, opts ...wpd.ReadOption) (next int, err error) {
	log, err := s.client.Log(s.ctx, entityLog(i))
	if errors.Is(err, wpd.ErrNotFound) {
		return 1, nil
	}
	if err != nil {
		return 0, err
	}
	return readAndCheck(s.ctx, log, i, 1, entryBytes, opts...)
}

func (s *eventStore) append(i, lsn int) error {
	_, err := s.client.AppendIf(s.ctx, entityLog(i), wpd.Conditional{
		Entries: []wpd.Entry{{Data: payload(i, lsn, entryBytes)}},
		IfTail:  wpd.LSN(lsn),
		ID:      fmt.Sprintf("%d-%d", i, lsn),
		Create:  &wpd.LogConfig{},
	})
	return err
}

// readWhole also checks that no event is missing. No command may run meanwhile.
func (s *eventStore) readWhole(i int) error {
	next, err := s.read(i)
	if err != nil {
		return err
	}
	if want := s.entities[i].events; next-1 != want {
		return fmt.Errorf("%s has %d events, want %d", entityLog(i), next-1, want)
	}
	return nil
}

// existing returns the entities that have a log.
func (s *eventStore) existing() (logs []int) {
	for i, e := range s.entities {
		if e.events > 0 {
			logs = append(logs, i)
		}
	}
	return logs
}

// readAlone reads random logs with pauses between them, records the median read, and returns the times of all.
func (s *eventStore) readAlone(what string, logs []int) (times durations) {
	var gets, roundTrips []int
	var bytes []int64
	for range s.probes {
		time.Sleep(3 * time.Second) // so that no node takes the reads for one replay
		i := logs[s.rnd.IntN(len(logs))]
		took, read := s.traced(func() { require.NoError(s.t, s.readWhole(i)) })
		times = append(times, took)
		gets = append(gets, read.gets)
		roundTrips = append(roundTrips, read.roundTrips)
		bytes = append(bytes, read.bytes)
	}
	s.figure(what+": p50, s", times.seconds(50))
	s.figure(what+": p90, s", times.seconds(90))
	s.figure(what+": round trips", float64(percentile(roundTrips, 50)))
	s.figure(what+": GETs", float64(percentile(gets, 50)))
	s.figure(what+": MB", megabytes(percentile(bytes, 50)))
	return times
}

// readAtRate reads random logs at the rate of the commands, five times as many as readAlone, and returns the times.
func (s *eventStore) readAtRate(logs []int) (times durations) {
	var mu sync.Mutex
	err := atRate(s.ctx, closedAfter(time.Duration(s.probes)*100*time.Millisecond), commandsPerSecond, func() func() error {
		i := logs[s.rnd.IntN(len(logs))]
		return func() error {
			began := time.Now()
			err := s.readWhole(i)
			mu.Lock()
			defer mu.Unlock()
			times = append(times, time.Since(began))
			return err
		}
	})
	require.NoError(s.t, err)
	return times
}

func (s *eventStore) list(logs []int) {
	listed := 0
	for info, err := range s.client.Logs(s.ctx, entityPrefix) {
		require.NoError(s.t, err)
		require.Less(s.t, listed, len(logs), "the listing has too many logs")
		i := logs[listed]
		require.Equal(s.t, entityLog(i), info.Name)
		require.Equal(s.t, wpd.LSN(s.entities[i].events+1), info.Tail, "the tail of %s", info.Name)
		listed++
	}
	require.Equal(s.t, len(logs), listed, "logs in the listing")
}

func (s *eventStore) readAll(logs []int) {
	var reads errgroup.Group
	reads.SetLimit(64)
	for _, i := range logs {
		reads.Go(func() error { return s.readWhole(i) })
	}
	require.NoError(s.t, reads.Wait())
}
