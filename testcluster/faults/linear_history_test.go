package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	clientCount = 5   // of a history
	callCount   = 200 // of a client
)

// history is all that the clients of one log have done.
type history struct {
	name    string // of the log
	seed    uint64
	clients []*client
	readers []*follower
	last    atomic.Int64  // what now has returned last
	latest  atomic.Uint64 // the highest tail that was told, or so
	ops     []operation   // the last is a read of everything, after all others

	journals bool // the log begins with journal durability
	switches bool // its durability changes while the clients call
}

// newHistory opens the clients of a log, each with a connection of its own. It
// is for while nothing is wrong.
func newHistory(ctx context.Context, log string, seed uint64, via []*wpd.Client) (*history, error) {
	h := &history{name: log, seed: seed}
	for id, v := range via {
		l, err := testcluster.OpenLog(ctx, v, log)
		if err != nil {
			return nil, err
		}
		w, err := l.Writer(ctx)
		if err != nil {
			return nil, fmt.Errorf("writer %d of log %s: %w", id, log, err)
		}
		h.clients = append(h.clients, &client{history: h, id: id, log: l, w: w, rnd: rand.New(rand.NewPCG(seed, uint64(id)))})
	}
	return h, nil
}

// now is the time, and no two calls get the same one.
func (h *history) now() int64 {
	for {
		last := h.last.Load()
		if now := max(last+1, time.Now().UnixNano()); h.last.CompareAndSwap(last, now) {
			return now
		}
	}
}

// saw notes how far the log is.
func (h *history) saw(tail wpd.LSN) {
	for last := h.latest.Load(); last < uint64(tail) && !h.latest.CompareAndSwap(last, uint64(tail)); {
		last = h.latest.Load()
	}
}

// play has all clients make their calls, at the same time. Followers read for as
// long as that takes.
func (h *history) play(ctx context.Context) error {
	var clients, followers errgroup.Group
	for _, c := range h.clients {
		clients.Go(func() error { return c.play(ctx, callCount) })
	}
	reading, stop := context.WithCancel(ctx)
	for _, f := range h.readers {
		followers.Go(func() error { return f.play(reading) })
	}
	if h.switches {
		followers.Go(func() error { return h.switchDurability(reading) })
	}
	err := clients.Wait()
	stop()
	return errors.Join(err, followers.Wait())
}

// switchDurability changes the log's durability now and then, until ctx ends.
func (h *history) switchDurability(ctx context.Context) error {
	rnd := rand.New(rand.NewPCG(h.seed, 1<<32))
	for retry.Sleep(ctx, time.Duration(rnd.Int64N(int64(patient)))) == nil {
		limited, cancel := context.WithTimeout(ctx, patient)
		err := h.clients[0].log.Configure(limited, func(c *wpd.LogConfig) {
			c.Durability = wpd.DurabilityBucket + wpd.DurabilityJournal - c.Durability
		})
		cancel()
		if ctx.Err() == nil && !errors.Is(err, wpd.ErrUncertain) && unlessWeather(err) != nil {
			return fmt.Errorf("change the durability of log %s: %w", h.name, err)
		}
	}
	return nil
}

// end reads everything, once nothing is wrong any more.
func (h *history) end(ctx context.Context) error {
	var g errgroup.Group
	for _, c := range h.clients {
		g.Go(func() error {
			_ = c.w.Close() // what is unknown stays so, but it has landed now if it ever does
			return nil
		})
		h.ops = append(h.ops, c.done...)
	}
	_ = g.Wait()
	reader := &client{history: h, id: len(h.clients), log: h.clients[h.seed%uint64(len(h.clients))].log}
	last := operation{client: reader.id, call: h.now()}
	if _, err := reader.read(ctx, &last, wpd.Earliest, 0); err != nil {
		return err
	}
	if last.tail == 0 {
		return fmt.Errorf("log %s can't be read to its end, but to %d", h.name, last.end())
	}
	last.ret = h.now()
	h.ops = append(h.ops, last)
	for i := range h.ops {
		if h.ops[i].outcome == testcluster.Unknown {
			h.ops[i].ret = last.ret
		}
	}
	return nil
}

// contents are those of the log at last.
func (h *history) contents() []string { return h.ops[len(h.ops)-1].entries }

// operations are those of the history, for porcupine, but for some.
func (h *history) operations(but func(*operation) bool) (all []porcupine.Operation) {
	for i := range h.ops {
		if o := &h.ops[i]; !but(o) {
			all = append(all, porcupine.Operation{ClientId: o.client, Call: o.call, Return: o.ret, Input: o})
		}
	}
	return all
}

// decideMax bounds the time for one history, which takes milliseconds.
const decideMax = 20 * time.Second

// check says whether the history is linearizable.
func (h *history) check() porcupine.CheckResult {
	m := newModel(h.contents())
	return porcupine.CheckOperationsTimeout(m.porcupine(), h.operations(m.never), decideMax)
}
