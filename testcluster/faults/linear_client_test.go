package faults

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	// patient is how long a client waits for most answers: less than a failover
	// takes, so that clients live to see one.
	patient = 2 * time.Second
	// impatient is how long it waits for some, at most: about as long as an
	// append takes when nothing is wrong. That makes unknown outcomes.
	impatient = 60 * time.Millisecond
	// Journals answer so many times faster. Clients of their logs are that much more impatient,
	// and pause between calls, so that their histories last through as many faults.
	journalSpeed = 5
	journalPause = 25 * time.Millisecond // at most
)

// client is one of those whose calls make a history. It makes one at a time.
type client struct {
	*history
	id       int
	log      *wpd.Log
	w        *wpd.Writer
	rnd      *rand.Rand
	done     []operation
	appended int
	// journaled counts the acknowledgements that said that they rest on journals.
	journaled int
}

// play makes so many calls.
func (c *client) play(ctx context.Context, calls int) error {
	for range calls {
		if c.journals {
			time.Sleep(time.Duration(c.rnd.Int64N(int64(journalPause))))
		}
		if err := c.call(ctx); err != nil {
			return fmt.Errorf("client %d of log %s: %w", c.id, c.log.Name(), err)
		}
	}
	return nil
}

// call makes one call, drawn by chance. An error is one that no fault explains.
func (c *client) call(ctx context.Context) error {
	wait := patient
	if c.rnd.IntN(12) == 0 {
		wait = time.Duration(c.rnd.Int64N(int64(impatient)))
		if c.journals {
			wait /= journalSpeed
		}
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	o := operation{client: c.id, call: c.now()}
	known, err := true, error(nil)
	switch n := c.rnd.IntN(20); {
	case n < 7:
		c.append(ctx, &o, 0)
	case n < 10:
		c.append(ctx, &o, c.tailAbout())
	case n < 14:
		known, err = c.tail(ctx, &o)
	case n < 17:
		from := 1 + wpd.LSN(c.rnd.Uint64N(uint64(c.tailAbout())))
		known, err = c.read(ctx, &o, wpd.From(from), from+1+wpd.LSN(c.rnd.IntN(6)))
	default:
		o.last = 1 + c.rnd.IntN(6)
		known, err = c.read(ctx, &o, wpd.Last(uint64(o.last)), 0)
	}
	o.ret = c.now()
	if known {
		c.done = append(c.done, o)
		c.saw(max(o.tail, o.end()))
	}
	return err
}

// tailAbout is where the tail was a moment ago, or a bit off.
func (c *client) tailAbout() wpd.LSN {
	return wpd.LSN(max(1, c.latest.Load())) + wpd.LSN(c.rnd.IntN(16)/15)
}

func (c *client) append(ctx context.Context, o *operation, ifTail wpd.LSN) {
	var opts []wpd.AppendOption
	if ifTail != 0 {
		opts = append(opts, wpd.IfTail(ifTail))
	}
	var entries []wpd.Entry
	for range 1 + c.rnd.IntN(3) {
		c.appended++
		e := fmt.Sprintf("%d.%d", c.id, c.appended)
		o.entries = append(o.entries, e)
		entries = append(entries, wpd.Entry{Data: []byte(c.log.Name() + " " + e)})
	}
	ack, err := c.w.AppendBatch(ctx, entries, opts...)
	o.ifTail, o.outcome, o.lsn = ifTail, testcluster.OutcomeOf(err), ack.From
	if err == nil && ack.Durability == wpd.DurabilityJournal {
		c.journaled++
	}
	if refused, ok := errors.AsType[*wpd.TailError](err); ok && o.outcome == testcluster.Refused {
		o.tail = refused.Tail
	}
}

func (c *client) tail(ctx context.Context, o *operation) (known bool, err error) {
	o.kind = tails
	o.tail, err = c.log.Tail(ctx, wpd.Linearizable())
	return err == nil, unlessWeather(err)
}

// read reads up to an LSN, or to the end of the log, if that comes first or to is
// 0. What breaks off on the way has shown something all the same.
func (c *client) read(ctx context.Context, o *operation, p wpd.Position, to wpd.LSN) (known bool, err error) {
	o.kind = reads
	r, err := c.log.Reader(ctx, p, wpd.To(to), wpd.Linearizable())
	if beyond, ok := errors.AsType[*wpd.BeyondTailError](err); ok && beyond.Tail < beyond.LSN {
		o.kind, o.tail = tails, beyond.Tail
		return true, nil
	}
	if err != nil {
		return false, unlessWeather(err)
	}
	defer r.Close() //nolint:errcheck // it was only read
	o.lsn = r.Position()
	for {
		e, err := r.Next(ctx)
		switch {
		case errors.Is(err, io.EOF):
			if to == 0 || o.end() < to {
				o.tail = o.end()
			}
			return true, nil
		case err != nil:
			o.last = 0 // it may have been so many, had it gone on
			return len(o.entries) > 0, unlessWeather(err)
		case e.LSN != o.end():
			return false, fmt.Errorf("LSN %d comes where %d should", e.LSN, o.end())
		}
		o.entries = append(o.entries, strings.TrimPrefix(string(e.Data), c.log.Name()+" "))
	}
}

// unlessWeather is nil for what a call may say while a cluster has trouble.
func unlessWeather(err error) error {
	for _, ok := range []error{wpd.ErrUnavailable, context.DeadlineExceeded} {
		if errors.Is(err, ok) {
			return nil
		}
	}
	return err
}
