package subscriptions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// The node that a client calls checks the request and the permissions, and creates the log for dead letters. The
// coordinator trusts a forwarded call.

const nameBytesMax = 128

var namePattern = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]*$`)

type nothing struct{}

// admit checks a reference, and that the caller has each of the permissions on its source.
func admit(ctx context.Context, ref api.SubscriptionRef, needs ...auth.Permission) error {
	switch {
	case len(ref.Name) > nameBytesMax || !namePattern.MatchString(ref.Name):
		return fmt.Errorf("%w: subscription name %.150q; want 1 to %d characters of A-Z a-z 0-9 . _ -, without a dot at the start", api.ErrInvalid, ref.Name, nameBytesMax)
	case (ref.Log == "") == (ref.Prefix == ""):
		return fmt.Errorf("%w: subscription %q needs either a log, or a prefix that is not empty", api.ErrInvalid, ref.Name)
	}
	if err := api.CheckPrefix(ref.Prefix); err != nil {
		return err
	}
	for _, need := range needs {
		var err error
		if ref.Prefix != "" {
			err = auth.From(ctx).AllowPrefix(need, ref.Prefix)
		} else {
			err = auth.From(ctx).Allow(need, ref.Log)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// admitChange is admit for an operator's call, which the audit log gets.
func admitChange(ctx context.Context, ref api.SubscriptionRef) error {
	if !rpc.Forwarded(ctx) {
		auth.From(ctx).Audit("subscription", sortKey(ref))
	}
	return admit(ctx, ref, auth.Read, auth.Cursor)
}

func admitConfig(ctx context.Context, ref api.SubscriptionRef, c api.SubscriptionConfig) error {
	switch {
	case c.Order < api.OrderDefault || c.Order > api.OrderNone:
		return fmt.Errorf("%w: %v; want the order log, key or none", api.ErrInvalid, c.Order)
	case (c.MaxAttempts == 0) != (c.DeadLetters == ""):
		return fmt.Errorf("%w: a limit of attempts and a log for dead letters go together, so that no entry is dropped", api.ErrInvalid)
	case c.DeadLetters == "":
		return nil
	}
	if err := fsm.CheckLogName(c.DeadLetters); err != nil {
		return fmt.Errorf("%w: the log for dead letters: %v", api.ErrInvalid, err)
	}
	isLog := strings.TrimSuffix(c.DeadLetters, "~0") == strings.TrimSuffix(ref.Log, "~0")
	isUnderPrefix := ref.Prefix != "" && strings.HasPrefix(c.DeadLetters, ref.Prefix)
	if isLog || isUnderPrefix {
		return fmt.Errorf("%w: %v would deliver its own dead letters in %q; choose a log outside its source", api.ErrInvalid, ref, c.DeadLetters)
	}
	return auth.From(ctx).Allow(auth.Append, c.DeadLetters)
}

// createDeadLetters creates the log for dead letters if it is missing. check is called first, so that a call that will be
// refused creates nothing.
func (s *Service) createDeadLetters(ctx context.Context, ref api.SubscriptionRef, name string, check func() error) error {
	if name == "" || rpc.Forwarded(ctx) {
		return nil
	}
	if _, err := s.cfg.Logs.Lookup(ctx, name); !errors.Is(err, api.ErrNotFound) {
		return err
	}
	if err := cmp.Or(s.shards.Writable(), s.checkLevel(), auth.From(ctx).Allow(auth.Create, name), check()); err != nil {
		return err
	}
	config := api.LogConfig{EntryBytesMax: fragment.EntryBytesMax}
	if ref.Log != "" {
		if _, err := s.cfg.Logs.Lookup(ctx, ref.Log); err != nil {
			return err
		}
	}
	if l := s.sampleOf(ref); l != nil {
		config.Encrypt = isEncrypted(l)
	}
	_, err := logservice.CreateOrOpen(ctx, s.cfg.Logs, name, config, func() (api.LogInfo, error) { return s.cfg.Logs.Create(ctx, name, config) })
	return err
}

func ownerOf(ctx context.Context, forwarded string) string {
	if rpc.Forwarded(ctx) {
		return forwarded
	}
	return auth.From(ctx).Tenant()
}

// on does an operation about one subscription.
func on[T any](ctx context.Context, s *Service, ref api.SubscriptionRef, o operation[T]) (T, error) {
	o.shard = ShardOf(ref.Name)
	result, err := o.do(ctx, s)
	if errors.Is(err, errNoShard) {
		err = notFound(ref)
	}
	return result, err
}

func checkPull(r api.PullRequest) error {
	switch {
	case r.Entries < 0 || r.Entries > api.PullEntriesMax || r.Run < 0:
		return fmt.Errorf("%w: %d entries in runs of %d; want 1 to %d", api.ErrInvalid, r.Entries, r.Run, api.PullEntriesMax)
	case r.Wait < 0 || r.Wait > api.PullWaitMax:
		return fmt.Errorf("%w: a wait of %v; want at most %v", api.ErrInvalid, r.Wait, api.PullWaitMax)
	case r.Lease < api.LeaseMin || r.Lease > api.LeaseMax:
		return fmt.Errorf("%w: a lease of %v; want %v to %v", api.ErrInvalid, r.Lease, api.LeaseMin, api.LeaseMax)
	}
	return nil
}

// Pull implements logservice.Subscriptions.
func (s *Service) Pull(ctx context.Context, r api.PullRequest) (pulled api.Pulled, err error) {
	r.Entries = cmp.Or(r.Entries, 1)
	r.Run = cmp.Or(r.Run, 1)
	r.Lease = cmp.Or(r.Lease, api.DefaultLease)
	r.Owner = ownerOf(ctx, r.Owner)
	allowed := func() error { return admit(ctx, r.Ref, auth.Read, auth.Cursor) }
	if err := cmp.Or(allowed(), checkPull(r)); err != nil {
		return pulled, err
	}
	r.Lease = r.Lease.Truncate(time.Millisecond) // as a receipt has it
	if err := admitConfig(ctx, r.Ref, r.Config); err != nil {
		return pulled, err
	}
	if err := s.createDeadLetters(ctx, r.Ref, r.Config.DeadLetters, func() error { return s.checkSame(ctx, r) }); err != nil {
		return pulled, err
	}
	until := time.Now().Add(r.Wait)
	again := r
	rest := func() api.PullRequest { // a repeat does not wait anew
		if r.Wait != 0 {
			again.Wait = max(time.Until(until), time.Millisecond)
		}
		return again
	}
	o := operation[api.Pulled]{
		repeatable: true, byWorker: true,
		remote: func(ctx context.Context, at logservice.Subscriptions) (api.Pulled, error) {
			for {
				pulled, err := forwardPull(ctx, at, rest())
				if err != nil || len(pulled.Deliveries) > 0 || pulled.Finished || !time.Now().Before(until) {
					return pulled, err
				}
				again.Ref.ID = pulled.ID // the coordinator has asked for a repeat: see forwardedFreshFor
			}
		},
		local: func(ctx context.Context, c *coordinator) (api.Pulled, error) { return c.pull(ctx, rest()) },
	}
	if r.Ref.ID == 0 {
		o.creates = &r.Ref
	}
	err = auth.From(ctx).While(ctx, allowed, func(ctx context.Context) (err error) {
		pulled, err = on(ctx, s, r.Ref, o)
		return err
	})
	return pulled, err
}

// checkSame returns the error of a pull whose definition differs from that of an existing subscription.
func (s *Service) checkSame(ctx context.Context, r api.PullRequest) error {
	have, err := s.Subscription(ctx, r.Ref)
	if errors.Is(err, api.ErrNotFound) && r.Ref.ID == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	return checkSame(r.Ref, have.Config, r.Config)
}

// Answer implements logservice.Subscriptions.
func (s *Service) Answer(ctx context.Context, ref api.SubscriptionRef, answers []api.Answer) (late []int, _ error) {
	if err := admit(ctx, ref, auth.Read, auth.Cursor); err != nil {
		return nil, err
	}
	if len(answers) > api.AnswersMax {
		return nil, &api.LimitError{What: "answers of one call", Limit: api.AnswersMax, Value: uint64(len(answers))}
	}
	late, err := on(ctx, s, ref, operation[[]int]{
		repeatable: true, byWorker: true,
		remote: func(ctx context.Context, at logservice.Subscriptions) ([]int, error) {
			return at.Answer(ctx, ref, answers)
		},
		local: func(ctx context.Context, c *coordinator) ([]int, error) { return c.answer(ctx, ref, answers) },
	})
	if errors.Is(err, api.ErrUncertain) {
		err = fmt.Errorf("%w: the answers may not be stored, so repeat them: %v", api.ErrUnavailable, err)
	}
	return late, err
}

// Subscription implements logservice.Subscriptions. A stuck entry's error may quote it, so that needs the permission read.
func (s *Service) Subscription(ctx context.Context, ref api.SubscriptionRef) (api.Subscription, error) {
	if err := admit(ctx, ref, auth.Read); err != nil {
		return api.Subscription{}, err
	}
	return on(ctx, s, ref, operation[api.Subscription]{
		repeatable: true,
		remote: func(ctx context.Context, at logservice.Subscriptions) (api.Subscription, error) {
			return at.Subscription(ctx, ref)
		},
		local: func(ctx context.Context, c *coordinator) (api.Subscription, error) { return c.show(ctx, ref) },
	})
}

// ResetSubscription implements logservice.Subscriptions.
func (s *Service) ResetSubscription(ctx context.Context, r api.SubscriptionReset) (api.Subscription, error) {
	r.Owner = ownerOf(ctx, r.Owner)
	if err := admitChange(ctx, r.Ref); err != nil {
		return api.Subscription{}, err
	}
	if r.NoDeadLetters && r.Config.DeadLetters != "" {
		return api.Subscription{}, fmt.Errorf("%w: the call both names a log for dead letters and removes it", api.ErrInvalid)
	}
	if err := admitConfig(ctx, r.Ref, r.Config); err != nil {
		return api.Subscription{}, err
	}
	exists := func() (err error) {
		if r.Start == "" {
			_, err = s.Subscription(ctx, r.Ref)
		}
		return err
	}
	if err := s.createDeadLetters(ctx, r.Ref, r.Config.DeadLetters, exists); err != nil {
		return api.Subscription{}, err
	}
	o := operation[nothing]{
		remote: func(ctx context.Context, at logservice.Subscriptions) (nothing, error) {
			_, err := at.ResetSubscription(ctx, r)
			return nothing{}, err
		},
		local: func(ctx context.Context, c *coordinator) (nothing, error) { return nothing{}, c.reset(ctx, r) },
	}
	if r.Ref.ID == 0 && r.Start != "" {
		o.creates = &r.Ref
	}
	if _, err := on(ctx, s, r.Ref, o); err != nil || rpc.Forwarded(ctx) {
		return api.Subscription{}, err
	}
	// A call of its own can be repeated, as it must be if the shard moves to journals now.
	info, err := s.Subscription(ctx, r.Ref)
	if errors.Is(err, api.ErrUnavailable) { // a repeated move would undo what workers have done since
		err = fmt.Errorf("%w: the subscription is changed, but cannot be shown: %v", api.ErrUncertain, err)
	}
	return info, err
}

// SkipEntry implements logservice.Subscriptions.
func (s *Service) SkipEntry(ctx context.Context, ref api.SubscriptionRef, log fragment.LogID, lsn fragment.LSN) error {
	if err := admitChange(ctx, ref); err != nil {
		return err
	}
	if lsn == 0 || log == 0 && ref.Prefix != "" {
		return fmt.Errorf("%w: give the entry's LSN, and its log if the source is a prefix", api.ErrInvalid)
	}
	if !rpc.Forwarded(ctx) {
		auth.From(ctx).Audit("log_id", log)
		auth.From(ctx).Audit("lsn", lsn)
	}
	_, err := on(ctx, s, ref, operation[nothing]{
		remote: func(ctx context.Context, at logservice.Subscriptions) (nothing, error) {
			return nothing{}, at.SkipEntry(ctx, ref, log, lsn)
		},
		local: func(ctx context.Context, c *coordinator) (nothing, error) {
			return nothing{}, c.skip(ctx, ref, log, lsn)
		},
	})
	return err
}

// DeleteSubscription implements logservice.Subscriptions.
func (s *Service) DeleteSubscription(ctx context.Context, ref api.SubscriptionRef) error {
	if err := admitChange(ctx, ref); err != nil {
		return err
	}
	_, err := on(ctx, s, ref, operation[nothing]{
		remote: func(ctx context.Context, at logservice.Subscriptions) (nothing, error) {
			return nothing{}, at.DeleteSubscription(ctx, ref)
		},
		local: func(ctx context.Context, c *coordinator) (nothing, error) { return nothing{}, c.delete(ctx, ref) },
	})
	return err
}

// ListSubscriptions implements logservice.Subscriptions.
func (s *Service) ListSubscriptions(ctx context.Context, r api.SubscriptionListing) (api.SubscriptionPage, error) {
	if rpc.Forwarded(ctx) {
		return s.listShard(ctx, r)
	}
	for {
		page, err := s.listShards(ctx, r)
		if err != nil {
			return page, err
		}
		page.Subscriptions = slices.DeleteFunc(page.Subscriptions, func(x api.Subscription) bool {
			return !auth.From(ctx).Reads(x.Ref.Log+x.Ref.Prefix, x.Ref.Prefix != "")
		})
		switch n := len(page.Subscriptions); {
		case page.Next == "":
			return page, nil
		case n > 0: // the caller must not learn the name of one that it may not see
			page.Next = sortKey(page.Subscriptions[n-1].Ref)
			return page, nil
		}
		r.After = page.Next
	}
}

// listShards merges a page of each shard.
func (s *Service) listShards(ctx context.Context, r api.SubscriptionListing) (page api.SubscriptionPage, _ error) {
	var pages [shardlog.Count]api.SubscriptionPage
	g, ctx := errgroup.WithContext(ctx)
	for shard := range pages {
		g.Go(func() (err error) {
			pages[shard], err = s.listShard(ctx, api.SubscriptionListing{Under: r.Under, After: r.After, Shard: shard})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return page, err
	}
	for _, p := range pages {
		page.Subscriptions = append(page.Subscriptions, p.Subscriptions...)
		if p.Next != "" && (page.Next == "" || p.Next < page.Next) {
			page.Next = p.Next
		}
	}
	all := slices.DeleteFunc(page.Subscriptions, func(x api.Subscription) bool { return page.Next != "" && sortKey(x.Ref) > page.Next })
	slices.SortFunc(all, func(a, b api.Subscription) int { return cmp.Compare(sortKey(a.Ref), sortKey(b.Ref)) })
	if len(all) > listedMax {
		all = all[:listedMax]
		page.Next = sortKey(all[listedMax-1].Ref)
	}
	page.Subscriptions = all
	return page, nil
}

func (s *Service) listShard(ctx context.Context, r api.SubscriptionListing) (api.SubscriptionPage, error) {
	if r.Shard < 0 || r.Shard >= shardlog.Count {
		return api.SubscriptionPage{}, fmt.Errorf("%w: shard %d; want 0 to %d", api.ErrInvalid, r.Shard, shardlog.Count-1)
	}
	page, err := operation[api.SubscriptionPage]{
		shard: r.Shard, repeatable: true,
		remote: func(ctx context.Context, at logservice.Subscriptions) (api.SubscriptionPage, error) {
			return at.ListSubscriptions(ctx, r)
		},
		local: func(ctx context.Context, c *coordinator) (api.SubscriptionPage, error) { return c.list(ctx, r) },
	}.do(ctx, s)
	if errors.Is(err, errNoShard) {
		err = nil
	}
	return page, err
}
