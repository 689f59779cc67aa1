package subscriptions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

const (
	stuckShownMax = 1000
	listedMax     = 500
	// checkPatience bounds the wait for tails and for a subscription's first entry. The description then says that more may be unread.
	checkPatience = 2 * time.Second
)

// show describes a subscription as of the call.
func (c *coordinator) show(ctx context.Context, ref api.SubscriptionRef) (info api.Subscription, _ error) {
	var s *subscription
	if err := c.with(ctx, ref, func(found *subscription) error { s = found; return nil }); err != nil {
		return info, err
	}
	tails := c.refresh(ctx, []*subscription{s}, api.Level{Linearizable: true})
	err := c.with(ctx, ref, func(s *subscription) error {
		info = s.describe(tails)
		info.StuckEntries = s.stuckEntries()
		return nil
	})
	return info, err
}

func sortKey(ref api.SubscriptionRef) string {
	if ref.Prefix != "" {
		return ref.Prefix + "* " + ref.Name
	}
	return ref.Log + " " + ref.Name
}

// list returns the shard's first subscriptions after a sort key.
func (c *coordinator) list(ctx context.Context, r api.SubscriptionListing) (page api.SubscriptionPage, _ error) {
	byKey := map[string]*subscription{}
	c.locked(func() {
		for _, s := range c.subscriptions {
			if k := sortKey(s.ref()); k > r.After && strings.HasPrefix(s.source, r.Under) && s.stopped == nil {
				byKey[k] = s
			}
		}
	})
	var chosen []*subscription
	for _, k := range slices.Sorted(maps.Keys(byKey)) {
		chosen = append(chosen, byKey[k])
		if len(chosen) == listedMax {
			page.Next = k
			break
		}
	}
	page.Subscriptions = c.describeAll(ctx, chosen, api.Level{Linearizable: true})
	return page, c.term.Err()
}

func (c *coordinator) describeAll(ctx context.Context, chosen []*subscription, level api.Level) (all []api.Subscription) {
	tails := c.refresh(ctx, chosen, level)
	for _, s := range chosen {
		s.locked(func() { all = append(all, s.describe(tails)) })
	}
	return all
}

// refresh has each subscription read an entry that is not done, if it has none and there may be one. It returns the
// tails of the single logs. With the zero level it asks for nothing while the sources are idle.
func (c *coordinator) refresh(caller context.Context, chosen []*subscription, level api.Level) map[fragment.LogID]fragment.LSN {
	// The router does not pass on a call whose context says that it was forwarded already.
	ctx, cancel := context.WithTimeout(c.ctx, checkPatience)
	defer cancel()
	defer context.AfterFunc(caller, cancel)()
	logs := map[fragment.LogID]bool{}
	for _, s := range chosen {
		if s.log != 0 {
			logs[s.log] = true
		}
	}
	tails, _ := c.shards.Tails(ctx, maps.Keys(logs), level) // describe knows which are missing
	var checks []check
	for _, s := range chosen {
		s.locked(func() {
			mayHaveNews := tails[s.log] > s.next
			if s.log == 0 {
				mayHaveNews = level.Linearizable || s.reader == nil
				s.watched = s.watched || !level.Linearizable
			}
			if s.pending == 0 && mayHaveNews && !s.closed && s.readErr == nil {
				checks = append(checks, s.addCheck())
			}
		})
	}
	for _, x := range checks {
		select {
		case <-x.done:
		case <-ctx.Done():
		}
	}
	if c.usesTransactions() {
		for _, s := range chosen {
			s.findOpenTransaction(ctx)
		}
	}
	return tails
}

// findOpenTransaction notes a log in which the read stands at an open transaction.
func (s *subscription) findOpenTransaction(ctx context.Context) {
	var h header
	s.locked(func() { h = s.header })
	next := map[fragment.LogID]fragment.LSN{h.log: h.next}
	if h.log == 0 {
		next, _ = s.c.cfg.Sources.Listed(h.source, h.position, h.incarnation) // the read reports a bad position
	}
	logs := slices.Sorted(maps.Keys(next))
	stable := logcall.KnownTail()
	stable.Stable = true
	tails, _ := s.c.shards.TailAt(logcall.KnownTail()).Each(ctx, logs) // a missing one is 0
	stables, _ := s.c.shards.TailAt(stable).Each(ctx, logs)
	var found openTransaction
	for i, log := range logs {
		if next[log] == stables[i] && stables[i] < tails[i] {
			found = openTransaction{log, stables[i]}
			break
		}
	}
	s.locked(func() { s.openTransaction = found })
}

// openTransaction is where one begins. The zero value is none.
type openTransaction struct {
	log fragment.LogID
	lsn fragment.LSN
}

func (s *subscription) describe(tails map[fragment.LogID]fragment.LSN) api.Subscription {
	info := api.Subscription{
		Ref: s.ref(), Config: s.config, Created: timeOf(s.created), Pending: uint64(s.pending), Waiting: s.waitingFor(), Warning: s.warning,
		DeadLettered: s.deadLettered, Skipped: s.skipped, DeletedLogs: s.deletedLogs,
	}
	var oldest fragment.Micros
	for _, u := range s.units {
		if len(u.spans) == 0 {
			continue
		}
		if t := u.spans[0].time; oldest == 0 || t < oldest {
			oldest = t
		}
		info.Backlog += uint64(u.count(u.end()))
		info.Leased += bit(u.lease.held(), 1)
		info.Stuck += bit(u.failure.text != "", 1)
	}
	info.Oldest = timeOf(oldest)
	if x := s.openTransaction; x.log != 0 && info.Waiting == "" {
		info.Waiting = fmt.Sprintf("an open transaction holds back log %q from LSN %d on; wpd transaction list shows it", s.c.nameOf(x.log), x.lsn)
	}
	if tail, known := tails[s.log]; known {
		info.Backlog += uint64(tail - min(tail, s.next))
		return info
	}
	follows := s.reader != nil && s.reader.caughtUp && s.wantsEntries(now())
	justChecked := s.checked == s.opened && s.checked != 0 && s.pending == 0 && len(s.checks) == 0
	info.Unread = s.log != 0 || s.readErr != nil || s.openTransaction.log != 0 || !follows && !justChecked
	return info
}

func (s *subscription) stuckEntries() (stuck []api.StuckEntry) {
	var units []*unit
	for _, u := range s.units {
		if len(u.spans) > 0 && u.failure.text != "" {
			units = append(units, u)
		}
	}
	slices.SortFunc(units, func(a, b *unit) int {
		return cmp.Or(cmp.Compare(a.spans[0].time, b.spans[0].time), cmp.Compare(a.id.log, b.id.log), cmp.Compare(a.head(), b.head()))
	})
	for _, u := range units[:min(len(units), stuckShownMax)] {
		f := u.failure
		e := api.StuckEntry{Log: s.c.nameOf(u.id.log), LogID: u.id.log, LSN: u.head(), Time: timeOf(u.spans[0].time), Attempts: f.attempts, Error: f.text}
		if !u.lease.held() {
			e.RetryAt = timeOf(max(f.retryAt, now()))
		}
		stuck = append(stuck, e)
	}
	return stuck
}

// waitingFor says why the subscription cannot go on, if it cannot.
func (s *subscription) waitingFor() string {
	switch {
	case s.readErr != nil:
		return strings.ToValidUTF8(s.readErr.Error(), "")
	case errors.Is(s.lettersErr, api.ErrNotFound) && s.hasLetters():
		return fmt.Sprintf("the log %q for dead letters is missing; create it, and they follow within ten seconds", s.config.DeadLetters)
	case s.lettersErr != nil && s.hasLetters():
		return fmt.Sprintf("dead letters cannot be appended to log %q: %v", s.config.DeadLetters, s.lettersErr)
	case s.lastGap != nil && s.lastGap.failure.gapTo != 0:
		return fmt.Sprintf("in log %q, %s; wpd subscription skip gives them up", s.c.nameOf(s.lastGap.id.log), s.lastGap.failure.text)
	case !s.isFull():
		return ""
	}
	var longest *unit
	for _, u := range s.units {
		if longest == nil || len(u.spans) > len(longest.spans) {
			longest = u
		}
	}
	what := "entries"
	if s.config.Order == api.OrderByLog {
		what = "logs"
	}
	text := fmt.Sprintf("%d %s are pending, which is the limit", s.pending, what)
	if len(longest.spans) == 1 {
		return text
	}
	key := "its key"
	if longest.key != "" {
		key = fmt.Sprintf("the key %q", longest.key)
	}
	return fmt.Sprintf("%s; %d of them wait for entry %d of log %q, because they have %s", text, len(longest.spans)-1, longest.head(), s.c.nameOf(longest.id.log), key)
}
