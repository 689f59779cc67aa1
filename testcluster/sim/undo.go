package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/logservice"
)

const (
	// trashWindow is short, so that the logs which the other clients delete are collected too.
	trashWindow = 90 * time.Second
	regretSpan  = time.Minute // at most, between a mistake and its undoing

	undone = "mistakes that were undone" // a key of Result.Space
)

// undoer appends to a log, then deletes it, trims it or tightens its retention, and restores it from the trash
// some cycles of collection later. It goes on with the restored log.
type undoer struct {
	forks // reads and appends; a restored log is a fork of the one before
	log   *fork
}

// run makes and undoes mistakes until ctx ends.
func (u *undoer) run(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, forkPause) {
		u.steps++
		err := u.round(ctx, rnd)
		if err != nil && ctx.Err() == nil {
			u.w.Errorf("undo, round %d: %v", u.steps, err)
		}
	}
}

func (u *undoer) round(ctx context.Context, rnd *rand.Rand) error {
	if u.log == nil {
		if err := untilKnown(ctx, rnd, u.create); err != nil {
			return err
		}
	}
	old := u.log
	u.log = nil
	if err := untilKnown(ctx, rnd, func(ctx context.Context) error { return u.append(ctx, old) }); err != nil {
		return err
	}
	began := time.Now()
	if err := untilKnown(ctx, rnd, u.mistake(rnd, old)); err != nil {
		return err
	}
	sleepUpTo(ctx, rnd, regretSpan)
	err := untilKnown(ctx, rnd, func(ctx context.Context) error { return u.undo(ctx, old) })
	if errors.Is(err, wpd.ErrNotFound) && (time.Since(began) > trashWindow || u.w.purges.since(began)) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("restore %s: %w", old.log.Name(), err)
	}
	if err := untilKnown(ctx, rnd, func(ctx context.Context) error { return u.read(ctx, u.log) }); err != nil {
		return err
	}
	u.w.did(undone, 1)
	return untilKnown(ctx, rnd, u.deletion(old))
}

func (u *undoer) create(ctx context.Context) error {
	if err := u.client.SetTrashWindow(ctx, trashWindow); err != nil {
		return err
	}
	config := wpd.LogConfig{}
	if u.w.hasJournals() && u.w.seed%2 == 0 {
		config.Durability = wpd.DurabilityJournal
	}
	log, err := u.client.CreateOrOpen(ctx, fmt.Sprint("mistaken-", u.steps), config)
	if err == nil {
		u.log = &fork{log: log, source: &fork{}, at: 1, own: make(map[wpd.LSN]string), first: 1, tail: 1}
	}
	return err
}

// mistake returns a call that releases all entries of a log. Repeating it changes nothing.
func (u *undoer) mistake(rnd *rand.Rand, x *fork) func(context.Context) error {
	trim := func(ctx context.Context) error {
		return u.client.Service().Trim(ctx, logservice.Trim{Log: x.log.ID(), Before: x.tail, Keep: true})
	}
	tighten := func(ctx context.Context) error {
		return x.log.Configure(ctx, func(c *wpd.LogConfig) { c.RetentionAge = time.Second })
	}
	return oneOf(rnd, u.deletion(x), trim, tighten)
}

func (u *undoer) deletion(x *fork) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := u.client.Delete(ctx, x.log.Name()); !errors.Is(err, wpd.ErrNotFound) {
			return err
		}
		return nil
	}
}

// undo restores a log under a new name. An earlier attempt may have done that already.
func (u *undoer) undo(ctx context.Context, old *fork) error {
	name := fmt.Sprint("undone-", u.steps)
	_, err := u.client.RestoreTrash(ctx, wpd.TrashRestore{Name: old.log.Name(), As: name})
	if err != nil && !errors.Is(err, wpd.ErrNotFound) {
		return err
	}
	log, err := u.client.Log(ctx, name)
	if err != nil {
		return err
	}
	info, err := log.Info(ctx)
	if err != nil {
		return err
	}
	if info.First != old.first || info.Fork.At < old.tail || info.Config.RetentionAge != 0 {
		return fmt.Errorf("it has [%d, %d) and the retention %v, and had [%d, %d) and none", info.First, info.Fork.At, info.Config.RetentionAge, old.first, old.tail)
	}
	u.log = &fork{log: log, source: old, at: info.Fork.At, own: make(map[wpd.LSN]string), first: info.First, tail: info.Fork.At}
	return nil
}

// untilKnown repeats a call while faults keep it from having an outcome.
func untilKnown(ctx context.Context, rnd *rand.Rand, call func(context.Context) error) error {
	for {
		limited, cancel := context.WithTimeout(ctx, callSpan)
		err := call(limited)
		cancel()
		if !excused(err) || !sleepUpTo(ctx, rnd, restartPause) {
			return err
		}
	}
}
