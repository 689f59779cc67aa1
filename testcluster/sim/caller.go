package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster"
)

// caller makes calls of every kind, each with a deadline that it has to keep. It makes
// logs of its own, and deletes some of them.
type caller struct {
	w      *world
	client *wpd.Client
	rnd    *rand.Rand
	own    []*ownLog
	calls  int
}

// ownLog is a log that the caller has made, or tried to.
type ownLog struct {
	encrypted bool // on request
	name      string
	acked     int  // entries
	gone      bool // it is deleted: that was confirmed
	doomed    bool // it may be
}

const (
	callPause  = 8 * time.Second
	callMin    = 50 * time.Millisecond // of a deadline
	callSpan   = 10 * time.Second
	ownLogsMax = 20
)

// run makes calls until ctx ends.
func (c *caller) run(ctx context.Context) {
	for retry.Sleep(ctx, time.Duration(c.rnd.Int64N(int64(callPause)))) == nil {
		c.call(ctx)
	}
}

// call makes one call, and sees to it that it is back in time, whatever came of it.
func (c *caller) call(ctx context.Context) {
	c.calls++
	kinds := []struct {
		name string
		f    func(ctx context.Context) error
	}{{"append", c.append}, {"tail", c.tail}, {"read", c.read}, {"list", c.list}, {"create", c.create}, {"write", c.write}, {"delete", c.delete}}
	kind := kinds[c.rnd.IntN(len(kinds))]
	within := callMin + time.Duration(c.rnd.Int64N(int64(callSpan)))
	limited, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	began := time.Now()
	err := kind.f(limited)
	if took := time.Since(began); took > within {
		c.w.Errorf("call %d, %s, took %v, its deadline was after %v: %v", c.calls, kind.name, took, within, err)
	}
	if err != nil && ctx.Err() == nil && !excused(err) {
		c.w.Errorf("call %d, %s: %v", c.calls, kind.name, err)
	}
}

// excused says whether faults may lead to an error.
func excused(err error) bool {
	for _, e := range []error{wpd.ErrUnavailable, wpd.ErrUncertain, context.DeadlineExceeded} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// log opens one of the logs that are written to.
func (c *caller) log(ctx context.Context) (*wpd.Log, error) {
	return c.client.Log(ctx, logs[c.rnd.IntN(len(logs))])
}

// append appends to a log that others write to as well.
func (c *caller) append(ctx context.Context) error {
	log, err := c.log(ctx)
	if err != nil {
		return err
	}
	w, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	defer c.w.closing.Go(func() { _ = w.Close() }) // it has its own deadline
	return c.w.appendTo(ctx, w, log.Name(), fmt.Sprintf("caller-%d", c.calls))
}

func (c *caller) tail(ctx context.Context) error {
	log, err := c.log(ctx)
	if err != nil {
		return err
	}
	now := c.w.ledger.Now()
	tail, err := log.Tail(ctx, wpd.Linearizable())
	if err == nil {
		c.w.ledger.Tail(log.Name(), now, tail)
	}
	return err
}

// read reads the last entries of a log, which may be trimmed under its hands.
func (c *caller) read(ctx context.Context) error {
	log, err := c.log(ctx)
	if err != nil {
		return err
	}
	for e, err := range log.Read(ctx, wpd.Last(20), wpd.AllowIncomplete()) {
		if _, trimmed := errors.AsType[*wpd.TrimmedError](err); trimmed {
			return nil
		}
		if err != nil {
			return err
		}
		if err := c.w.ledger.Saw(log.Name(), e); err != nil {
			return err
		}
	}
	return nil
}

func (c *caller) list(ctx context.Context) error {
	for _, err := range c.client.Logs(ctx, "") {
		if err != nil {
			return err
		}
	}
	return nil
}

// create makes a log. Every other one expires, so that idle logs release their chains.
// Every third one has journals, and two in four are encrypted.
func (c *caller) create(ctx context.Context) error {
	if len(c.own) == ownLogsMax {
		return nil
	}
	x := &ownLog{name: fmt.Sprintf("own-%d", len(c.own))}
	c.own = append(c.own, x)
	config := wpd.LogConfig{RetentionAge: time.Duration(len(c.own)%2) * retentionAge}
	x.encrypted = len(c.own)%4 < 2
	config.Encrypt = x.encrypted
	if len(c.own)%3 == 0 && c.w.hasJournals() {
		config.Durability = wpd.DurabilityJournal
	}
	_, err := c.client.Create(ctx, x.name, config)
	return err
}

// pick draws one of the caller's own logs that was not deleted.
func (c *caller) pick() *ownLog {
	if len(c.own) == 0 {
		return nil
	}
	if x := c.own[c.rnd.IntN(len(c.own))]; !x.doomed {
		return x
	}
	return nil
}

// write appends to a log of the caller's own.
func (c *caller) write(ctx context.Context) error {
	x := c.pick()
	if x == nil {
		return nil
	}
	log, err := c.client.Log(ctx, x.name)
	if errors.Is(err, wpd.ErrNotFound) && x.acked == 0 {
		return nil // it was not made
	}
	if err != nil {
		return err
	}
	w, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	defer c.w.closing.Go(func() { _ = w.Close() })
	_, err = w.Append(ctx, []byte(x.name))
	if err == nil {
		x.acked++
	}
	return err
}

// delete deletes a log of the caller's own, or erases it.
func (c *caller) delete(ctx context.Context) error {
	x := c.pick()
	if x == nil {
		return nil
	}
	x.doomed = true
	remove := c.client.Delete
	if x.encrypted {
		remove = c.client.Erase
	}
	err := remove(ctx, x.name)
	if err == nil && x.encrypted {
		c.w.did(erasedLogs, 1)
	}
	if errors.Is(err, wpd.ErrNotFound) && x.acked == 0 {
		return nil
	}
	x.gone = err == nil
	return err
}

// deleteErased deletes the erased logs that a recovery has brought back without their keys, as
// an operator must.
func (c *caller) deleteErased(ctx context.Context, r *recoveredCluster) error {
	for _, x := range c.own {
		if !x.encrypted || !x.doomed {
			continue
		}
		log, err := r.Client().Log(ctx, x.name)
		if err == nil {
			err = resumeRetention(ctx, log)
		}
		if err == nil {
			err = r.Client().Delete(ctx, x.name)
		}
		if err != nil && !errors.Is(err, wpd.ErrNotFound) {
			return fmt.Errorf("delete the erased log %s: %w", x.name, err)
		}
	}
	return nil
}

// judge checks the caller's own logs. A deleted log must be gone. A log that the caller never
// tried to delete must reach as far as its acknowledged entries.
func (c *caller) judge(ctx context.Context, through *testcluster.Node) error {
	for _, x := range c.own {
		tail := wpd.LSN(1)
		log, err := through.Client().Log(ctx, x.name)
		if err == nil {
			tail, err = log.Tail(ctx, wpd.Linearizable())
		}
		switch found := !errors.Is(err, wpd.ErrNotFound); {
		case err != nil && found:
			return fmt.Errorf("log %s through %s: %w", x.name, through.Name, err)
		case x.gone && found:
			return fmt.Errorf("log %s was deleted, and %s has it", x.name, through.Name)
		case !x.doomed && int(tail) <= x.acked:
			return fmt.Errorf("log %s has %d acknowledged entries, and its tail is %d through %s", x.name, x.acked, tail, through.Name)
		}
	}
	return nil
}
