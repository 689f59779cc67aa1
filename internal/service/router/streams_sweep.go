package router

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/google/btree"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

const (
	sweepEvery   = time.Minute
	sweepTimeout = 20 * time.Second // for one log
	// asksAtOnce lets deletions share a write of the metadata. Under a request budget, a stateless node makes few of those.
	asksAtOnce = 128
)

// sweepJob returns the job that deletes the HTTP streams that have expired without a request, if this node writes them or
// no node does.
// A log's writer deletes it when it is asked for its state, so the job only asks, and not before the time that the
// last answer gave. A round looks at the logs that have changed or are due. Rounds may be called concurrently.
func sweepJob(w streams.Writer, meta Meta, logger *slog.Logger) jobs.Job {
	s := &sweeper{
		writer: w, meta: meta, logger: logger, busy: make(chan struct{}, 1),
		queue: btree.NewG(32, dueLog.before), elsewhere: make(map[fragment.Epoch]map[fragment.LogID]bool),
	}
	return jobs.Job{Name: jobs.Expiry, Wait: jobs.Every(sweepEvery), Round: s.round}
}

type sweeper struct {
	writer streams.Writer
	meta   Meta
	logger *slog.Logger

	busy chan struct{} // held during a round; guards the fields below
	mark fsm.Mark
	// due has the earliest expiry of each log that can expire. Such a log is either in queue or in elsewhere.
	due   map[fragment.LogID]fragment.Micros
	queue *btree.BTreeG[dueLog]
	// elsewhere has the due logs that other nodes write, by chain. They wait until that chain ends or they change.
	elsewhere map[fragment.Epoch]map[fragment.LogID]bool
}

type dueLog struct {
	at fragment.Micros
	id fragment.LogID
}

func (a dueLog) before(b dueLog) bool {
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.id, b.id)) < 0
}

func (s *sweeper) round(ctx context.Context) {
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
	case <-ctx.Done():
		return
	}
	s.applyChanges()
	s.resumeEndedChains()
	var due []fragment.LogID
	s.queue.AscendLessThan(dueLog{at: fragment.Micros(time.Now().UnixMicro()) + 1}, func(l dueLog) bool {
		due = append(due, l.id)
		return true
	})
	var here []fragment.LogID
	for _, id := range due {
		if !s.parkIfElsewhere(id) {
			here = append(here, id)
		}
	}
	for i, expires := range s.askAll(ctx, here) {
		id := here[i]
		s.schedule(id, max(s.due[id], expires))
	}
}

// applyChanges schedules the logs that have changed. It parses their attributes outside the metadata's lock.
func (s *sweeper) applyChanges() {
	var expiring []*fsm.Log
	known := s.due
	s.meta.View(func(m *fsm.State) {
		changed, all, next := fsm.ChangedLogs(m, s.mark)
		s.mark = next
		if all {
			s.due = make(map[fragment.LogID]fragment.Micros)
			s.queue.Clear(false)
			clear(s.elsewhere)
		}
		for id, l := range changed {
			if l != nil && len(l.Holds) == 0 && streams.MayExpire(l.Config.Attributes) {
				expiring = append(expiring, l)
			} else {
				s.remove(id)
			}
		}
	})
	now := fragment.Micros(time.Now().UnixMicro())
	var text string // the last one parsed; many logs have the same
	var a streams.Attributes
	var err error
	for _, l := range expiring {
		if l.Config.Attributes != text {
			text = l.Config.Attributes
			a, err = streams.ParseAttributes(text)
		}
		if err != nil { // a request for the log reports it
			s.remove(l.ID)
			continue
		}
		due := max(known[l.ID], a.Expiry(l.Created))
		if changed := a.KeptUntil != 0; changed { // the known time may be that of a longer time to live
			due = min(due, a.Expiry(now))
		}
		s.schedule(l.ID, due)
	}
}

func (s *sweeper) resumeEndedChains() {
	for e, logs := range s.elsewhere {
		var open bool
		s.meta.View(func(m *fsm.State) {
			c, ok := m.Chain(e)
			open = ok && c.State == fsm.ChainOpen
		})
		if open {
			continue
		}
		delete(s.elsewhere, e)
		for id := range logs {
			s.schedule(id, s.due[id])
		}
	}
}

// parkIfElsewhere moves a due log from queue to elsewhere if another node writes it, and reports whether it did.
func (s *sweeper) parkIfElsewhere(id fragment.LogID) bool {
	var c *fsm.Chain
	s.meta.View(func(m *fsm.State) { c, _ = m.Owner(id) })
	if c == nil || c.Node == s.meta.Identity() {
		return false
	}
	s.queue.Delete(dueLog{s.due[id], id})
	if s.elsewhere[c.Epoch] == nil {
		s.elsewhere[c.Epoch] = make(map[fragment.LogID]bool)
	}
	s.elsewhere[c.Epoch][id] = true
	return true
}

// askAll returns what ask returns for each log. It asks no further logs once ctx has ended.
func (s *sweeper) askAll(ctx context.Context, logs []fragment.LogID) []fragment.Micros {
	expires := make([]fragment.Micros, len(logs))
	var asking errgroup.Group
	asking.SetLimit(asksAtOnce)
	for i, id := range logs {
		if ctx.Err() != nil {
			break
		}
		asking.Go(func() error {
			expires[i] = s.ask(ctx, id)
			return nil
		})
	}
	_ = asking.Wait() // no task returns an error
	return expires
}

// ask has a due log deleted, or returns when it is due next. After a failure it returns 0, so the log stays due.
func (s *sweeper) ask(ctx context.Context, id fragment.LogID) fragment.Micros {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	r, err := s.writer.Do(ctx, streams.Request{Log: id})
	if err != nil && !errors.Is(err, api.ErrNotFound) {
		s.logger.Debug("check whether a log has expired", "log", id, "err", err)
	}
	return r.Expires
}

func (s *sweeper) schedule(id fragment.LogID, at fragment.Micros) {
	s.remove(id)
	s.due[id] = at
	s.queue.ReplaceOrInsert(dueLog{at, id})
}

func (s *sweeper) remove(id fragment.LogID) {
	at, ok := s.due[id]
	if !ok {
		return
	}
	delete(s.due, id)
	if _, queued := s.queue.Delete(dueLog{at, id}); queued {
		return
	}
	for _, logs := range s.elsewhere {
		delete(logs, id)
	}
}
