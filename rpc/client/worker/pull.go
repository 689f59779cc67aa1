package worker

import (
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

const (
	// horizon is how much work a handler gets at a time, by its measured speed.
	horizon = 200 * time.Millisecond
	// growth bounds the factor by which one fast delivery lengthens the runs.
	growth = 4
	// queuedBytesMax bounds the entries that are fetched ahead.
	queuedBytesMax = 16 << 20
	// unconfirmedMax is the number of answers that are not durable yet from which the worker takes no more deliveries.
	unconfirmedMax = answerCallsMax * api.AnswersMax

	// A Pull that is cancelled may lose its response, whose entries then wait for the end of their lease. So a busy
	// worker makes short calls, which a shutdown waits for. Only an idle one makes long calls, which a shutdown cancels.
	shortWait  = 250 * time.Millisecond
	shortGrace = 3 * time.Second
	longWait   = 20 * time.Second
	longGrace  = 50 * time.Millisecond
)

// pulls is the state of the worker's Pull calls, of which one runs at a time.
type pulls struct {
	results chan pullResult
	cancel  context.CancelFunc // nil: no call is in flight
	idle    bool               // the last response was empty
	// settled says that the worker held nothing when the call began, and that all its answers were durable.
	settled bool
	// confirmed says that answers have become durable since the call began, which may have freed other entries.
	confirmed bool
	waiting   string // of the last response
}

type pullResult struct {
	api.Pulled
	err error
}

// resize sets the length of the runs to what a handler gets done within the horizon. It shrinks at once.
func (w *worker) resize(entries int, took time.Duration) {
	fits := int64(entries) * int64(horizon) / int64(max(took, 1))
	w.run = int(max(1, min(fits, int64(growth*w.run), api.PullEntriesMax)))
}

// wanted returns how many entries to ask for: a run for each free handler, and half a run for each busy one. With runs of
// one entry nothing is fetched ahead, so that slow jobs spread over all workers.
func (w *worker) wanted() int {
	if w.stopping || w.answers.unconfirmed >= unconfirmedMax || w.queuedBytes >= queuedBytesMax {
		return 0
	}
	busy := len(w.running)
	free := min(w.Concurrency-busy, api.PullEntriesMax)
	entries := min(free*w.run+busy*(w.run/2)-w.queuedEntries, api.PullEntriesMax)
	if entries < w.run/4 { // not worth a call yet
		return 0
	}
	return entries
}

// pull starts a Pull if the worker needs entries.
func (w *worker) pull() {
	p := &w.pulls
	entries := w.wanted()
	if p.cancel != nil || entries == 0 {
		return
	}
	settled := len(w.running) == 0 && w.answers.unconfirmed == 0
	if w.UntilIdle && p.idle && !p.confirmed && !settled {
		return
	}
	r := api.PullRequest{Ref: w.Ref, Entries: entries, Run: min(w.run, entries), Wait: w.pullWait(), Lease: w.Lease}
	if w.Ref.ID == 0 {
		r.Config = w.Definition
		r.Start = w.Start
	}
	ctx, cancel := context.WithCancel(w.base)
	p.cancel = cancel
	p.settled = settled
	p.confirmed = false
	go func() {
		var result pullResult
		result.err = w.persist(ctx, func() (err error) {
			result.Pulled, err = w.Service.Pull(ctx, r)
			return err
		})
		if result.err != nil && ctx.Err() != nil {
			result.err = context.Canceled
		}
		p.results <- result
	}()
}

func (w *worker) pullWait() time.Duration {
	switch {
	case w.UntilIdle:
		return 0
	case w.pulls.idle:
		return longWait
	}
	return shortWait
}

// endPull cancels the Pull in flight, unless its response arrives soon.
func (w *worker) endPull() {
	if w.pulls.cancel == nil {
		return
	}
	grace := shortGrace
	if w.pullWait() == longWait {
		grace = longGrace
	}
	time.AfterFunc(grace, w.pulls.cancel)
}

// pulled takes the result of a Pull.
func (w *worker) pulled(r pullResult) {
	p := &w.pulls
	p.cancel()
	p.cancel = nil
	if r.err != nil {
		if !w.stopping || !errors.Is(r.err, context.Canceled) {
			w.stop(r.err)
		}
		return
	}
	w.Ref.ID = r.ID
	if r.Waiting != "" && r.Waiting != p.waiting {
		w.Logger.Warn("the subscription waits", "reason", r.Waiting)
	}
	p.waiting = r.Waiting
	empty := len(r.Deliveries) == 0
	if empty && w.pullWait() == longWait {
		w.run = 1 // the next jobs may be of another kind
	}
	p.idle = empty
	now := time.Now()
	for _, d := range r.Deliveries {
		t := newTask(d, now)
		if w.stopping {
			w.release(t)
		} else {
			w.enqueue(t)
		}
	}
	if r.Finished || w.UntilIdle && empty && p.settled {
		w.stop(nil)
	}
}
