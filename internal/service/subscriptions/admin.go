package subscriptions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// perShardMax bounds the subscriptions of a shard. One token may have half of them.
	perShardMax = 20_000
	// journalMove is how long a shard's log may take to move to journals. A delivery before that could come twice.
	journalMove = 2 * time.Second
)

// errMoved ends the calls that wait at a subscription when it is moved. They are repeated.
var errMoved = fmt.Errorf("%w: the subscription was reset", api.ErrUnavailable)

// newID returns an id that fits a JavaScript number.
func newID() uint64 { return rand.Uint64N(1<<53-1) + 1 }

func (h *header) covers(name string) bool { return strings.HasPrefix(name, h.source) }

// checkSame refuses a definition that differs from the subscription's.
func checkSame(ref api.SubscriptionRef, have, given api.SubscriptionConfig) error {
	sameOrder := given.Order == api.OrderDefault || given.Order == have.Order
	sameLetters := given.DeadLetters == "" || given.DeadLetters == have.DeadLetters && given.MaxAttempts == have.MaxAttempts
	if sameOrder && sameLetters {
		return nil
	}
	given.Order = cmp.Or(given.Order, have.Order)
	describe := func(c api.SubscriptionConfig) string {
		if c.DeadLetters == "" {
			return fmt.Sprintf("the order %v and no limit of attempts", c.Order)
		}
		return fmt.Sprintf("the order %v, %d attempts and dead letters in %q", c.Order, c.MaxAttempts, c.DeadLetters)
	}
	return fmt.Errorf("%w: %v has %s, but the call gives %s; leave those options out, choose another name, or change it with wpd subscription reset",
		api.ErrInvalid, ref, describe(have), describe(given))
}

// create makes a subscription, unless another call has.
func (c *coordinator) create(ctx context.Context, ref api.SubscriptionRef, config api.SubscriptionConfig, start, owner string) error {
	if err := c.term.Confirm(ctx); err != nil {
		return err
	}
	k, err := c.keyOf(ctx, ref)
	if err != nil {
		return err
	}
	h := header{id: newID(), name: k.name, source: ref.Log + ref.Prefix, log: k.log, config: config, owner: owner, created: now()}
	if h.log == 0 {
		h.config.Order = cmp.Or(config.Order, api.OrderByLog)
	} else {
		h.config.Order = cmp.Or(config.Order, api.OrderByKey)
	}
	if err := c.position(&h, start); err != nil {
		return err
	}
	h.journal = c.wantsJournals(ref)
	var s *subscription
	if err := c.lock(); err != nil {
		return err
	}
	if c.subscriptions[k] == nil {
		if err = c.checkRoom(owner); err == nil {
			s = c.add(&stored{header: h})
			s.replaceStored()
		}
	}
	moves := s != nil && h.journal && !c.cfg.Logs.WantsJournals(c.term.Shard().Log)
	if moves {
		s.resumeAt = now() + micros(journalMove)
	}
	c.mu.Unlock()
	if !moves {
		return err
	}
	if err := c.await(ctx, s.createdIn); err != nil {
		return err
	}
	return c.shards.SetJournal(ctx, c.term.Shard().Log, true)
}

func (c *coordinator) checkRoom(owner string) error {
	all, owned := 0, 0
	for _, s := range c.subscriptions {
		if s.stopped != nil {
			continue
		}
		all++
		if owner != "" && s.owner == owner {
			owned++
		}
	}
	if all >= perShardMax {
		return &api.LimitError{What: "subscriptions whose names share a shard", Limit: perShardMax, Value: perShardMax + 1}
	}
	if owned >= perShardMax/2 {
		return &api.LimitError{What: "subscriptions of one token whose names share a shard", Limit: perShardMax / 2, Value: perShardMax/2 + 1}
	}
	return nil
}

// wantsJournals reports whether a source has journal durability. The shard then gets it too, so that an answer takes no
// longer than an append.
func (s *Service) wantsJournals(ref api.SubscriptionRef) bool {
	l := s.sampleOf(ref)
	return l != nil && l.Config.Journal
}

// sampleOf returns the log of a reference, or the first one under its prefix; nil if there is none.
func (s *Service) sampleOf(ref api.SubscriptionRef) (sample *fsm.Log) {
	s.cfg.Meta.View(func(m *fsm.State) {
		if ref.Log != "" {
			sample, _ = m.FindLog(ref.Log)
			return
		}
		for sample = range m.Logs(ref.Prefix) {
			break
		}
	})
	return sample
}

// position puts a header at a start.
func (c *coordinator) position(h *header, start string) error {
	// The router does not pass on a call whose context says that it was forwarded already.
	ctx, cancel := context.WithTimeout(c.ctx, loadPatience)
	defer cancel()
	h.incarnation = c.cfg.Logs.Incarnation()
	if h.log == 0 {
		stream, err := c.cfg.Sources.ReadPrefix(ctx, api.PrefixRequest{Prefix: h.source, From: start, AllowStale: true})
		if err != nil {
			return err
		}
		h.position = stream.Position()
		h.since = c.highestLog()
		return stream.Close()
	}
	if l := c.logOf(h.log); l != nil && l.Partitions() > 1 && !namesPartition(h.source) {
		return fmt.Errorf("%w: %s is a topic with %d partitions; subscribe to each, as %[2]s~0, or to a prefix", api.ErrInvalid, h.source, l.Partitions())
	}
	r := api.ReadRequest{Log: h.log, Level: api.Level{Linearizable: true}}
	switch lsn, err := strconv.ParseUint(start, 10, 63); {
	case start == "" || start == api.PrefixEarliest:
	case start == api.PrefixTail:
		r.From = api.FromTail
	case err == nil && lsn > 0:
		r.From = api.FromLSN
		r.Value = lsn
	default:
		return fmt.Errorf("%w: start %.80q; want earliest, tail, or an LSN from 1", api.ErrInvalid, start)
	}
	stream, err := c.cfg.Sources.Read(ctx, r)
	if err != nil {
		return err
	}
	h.next = stream.Position()
	return errors.Join(stream.Close(), c.shards.Attach(ctx, h.log))
}

func (c *coordinator) reset(ctx context.Context, r api.SubscriptionReset) error {
	var h header
	err := c.with(ctx, r.Ref, func(s *subscription) error {
		h = s.header
		return nil
	})
	switch {
	case errors.Is(err, errMissing) && r.Ref.ID == 0 && r.Start != "":
		return c.create(ctx, r.Ref, r.Config, r.Start, r.Owner)
	case err != nil:
		return err
	}
	return c.change(ctx, h, r)
}

func (c *coordinator) change(ctx context.Context, h header, r api.SubscriptionReset) error {
	if r.Config.DeadLetters != "" || r.NoDeadLetters {
		h.config.MaxAttempts = r.Config.MaxAttempts
		h.config.DeadLetters = r.Config.DeadLetters
	}
	order := cmp.Or(r.Config.Order, h.config.Order)
	if order != h.config.Order && r.Start == "" {
		return fmt.Errorf("%w: %v has the order %v, and another one needs a new start", api.ErrInvalid, r.Ref, h.config.Order)
	}
	h.config.Order = order
	if r.Start != "" {
		if err := c.position(&h, r.Start); err != nil {
			return err
		}
	}
	var changed *round
	err := c.with(ctx, h.ref(), func(s *subscription) error {
		if r.Start != "" {
			s.moveTo(h)
		} else if err := s.retryNow(h.config); err != nil {
			return err
		}
		changed = c.store()
		return nil
	})
	if err != nil {
		return err
	}
	return c.await(ctx, changed)
}

// moveTo replaces the subscription by one without rows.
func (s *subscription) moveTo(h header) {
	h.epoch = s.epoch + 1
	h.deadLettered = 0
	h.skipped = 0
	h.deletedLogs = 0
	h.warning = ""
	h.letters = letterBatch{}
	s.remove(errMoved)
	s.c.add(&stored{header: h}).replaceStored()
}

// retryNow changes the limit of attempts, and ends all delays.
func (s *subscription) retryNow(config api.SubscriptionConfig) error {
	changed := config != s.config
	if changed && len(s.letters.letters) > 0 && s.lettersErr == nil {
		return &api.BusyError{What: "dead letters of the subscription are being appended", RetryAfter: 100 * time.Millisecond}
	}
	if changed {
		s.config = config
		s.letters = letterBatch{}
	}
	s.touch()
	for _, u := range s.units {
		if u.failure == (failure{}) {
			continue
		}
		u.failure.retryAt = 0
		u.failure.dead = u.failure.dead && !changed
		s.touchUnit(u)
		s.schedule(u)
	}
	return nil
}

func (c *coordinator) skip(ctx context.Context, ref api.SubscriptionRef, log fragment.LogID, lsn fragment.LSN) error {
	var skipped *round
	err := c.with(ctx, ref, func(s *subscription) error {
		err := s.skip(cmp.Or(log, s.log), lsn)
		skipped = c.last
		return err
	})
	if err != nil {
		return err
	}
	return c.await(ctx, skipped)
}

func (s *subscription) skip(log fragment.LogID, lsn fragment.LSN) error {
	units := s.unitsOf(log)
	var found *unit
	for _, u := range units {
		if u.contains(lsn) {
			found = u
		}
	}
	switch {
	case found == nil:
		return fmt.Errorf("%v: entry %d is not pending: %w: it is done, or not read yet", s.ref(), lsn, api.ErrNotFound)
	case found.head() != lsn:
		return fmt.Errorf("%w: %v: entry %d waits for entry %d, and only that one can be skipped", api.ErrInvalid, s.ref(), lsn, found.head())
	}
	gapTo := found.failure.gapTo
	l := s.c.logOf(log)
	trimmed := l != nil && gapTo <= l.Start()
	for _, u := range units {
		inGap := gapTo != 0 && !u.lease.held() && (u.failure.gapTo == gapTo || trimmed && len(u.cached) == 0)
		if u == found || inGap {
			u.lease = lease{}
			below := min(max(gapTo, lsn+1), u.end())
			s.skipped += uint64(u.count(below))
			s.c.counts.skipped.Add(float64(u.count(below)))
			s.completeDurably(u, below)
			s.schedule(u)
		}
	}
	return nil
}

func (c *coordinator) delete(ctx context.Context, ref api.SubscriptionRef) error {
	var h header
	var removed *round
	err := c.with(ctx, ref, func(s *subscription) error {
		h = s.header
		s.remove(notFound(s.ref()))
		removed = c.store()
		return nil
	})
	if err != nil {
		return err
	}
	if err := c.await(ctx, removed); err != nil {
		return err
	}
	c.deleteProducer(h)
	return nil
}

// deleteProducer frees the place that a deleted subscription has among the producers of its log for dead letters.
func (c *coordinator) deleteProducer(h header) {
	if h.config.DeadLetters == "" {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, loadPatience)
	defer cancel()
	log, err := c.cfg.Logs.Lookup(ctx, h.config.DeadLetters)
	if err == nil {
		err = c.cfg.Logs.DeleteProducer(ctx, log.ID, h.producerName())
	}
	if err != nil && !errors.Is(err, api.ErrNotFound) {
		c.cfg.Logger.Warn("the producer of a deleted subscription stays", "log", h.config.DeadLetters, "producer", h.producerName(), "err", err)
	}
}
