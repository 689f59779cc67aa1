package restore

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/subscriptions"
	"github.com/wpd-io/wpd/wal/api"
)

// subscription is that of one log, as the backup has it.
type subscription struct {
	name   string
	config api.SubscriptionConfig
	next   fragment.LSN // the first that is not done
}

func (r *restore) eachSubscription(ctx context.Context, each func(fragment.LogID, subscription)) error {
	return subscriptions.BackedUp(ctx, tables{r, "subscriptions"}, func(log fragment.LogID, name string, config api.SubscriptionConfig, next fragment.LSN) {
		each(log, subscription{name, config, next})
	})
}

func (r *restore) bringSubscriptions(ctx context.Context, partitionOf map[fragment.LogID]int) error {
	all := make([][]consumer, len(r.logs))
	err := r.eachSubscription(ctx, func(log fragment.LogID, s subscription) {
		p, restored := partitionOf[log]
		if !restored {
			return
		}
		if end := r.logs[p].End; s.next > end { // the backup is not point-in-time consistent
			s.next = end
			r.noteLowered("subscription", s.name)
		}
		all[p] = append(all[p], consumer{s.name, func(ctx context.Context) error { return r.bringSubscription(ctx, p, s) }})
	})
	if err != nil {
		return err
	}
	r.report.Subscriptions, err = r.bringConsumers(ctx, "subscription", all)
	return err
}

func (r *restore) bringSubscription(ctx context.Context, p int, s subscription) error {
	if first := r.logs[p].Start(); s.next < first {
		return trimmedCursor(s.next, first)
	}
	if r.targets == nil { // a dry run
		return r.checkSubscription(ctx, s)
	}
	service := r.Client.Service()
	ref := api.SubscriptionRef{Name: s.name, Log: r.targetName(p)}
	have, err := service.Subscription(ctx, ref)
	switch {
	case err == nil && have.Config == s.config && have.Backlog == uint64(r.logs[p].End-s.next):
		return nil // an earlier attempt has created it
	case err == nil:
		return leftOut("it exists already, with another position or other settings")
	case !errors.Is(err, api.ErrNotFound):
		return err
	}
	if err := r.checkSubscription(ctx, s); err != nil || r.DryRun {
		return err
	}
	_, err = service.ResetSubscription(ctx, api.SubscriptionReset{Ref: ref, Start: strconv.FormatUint(uint64(s.next), 10), Config: s.config})
	if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok {
		return trimmedCursor(s.next, trimmed.First)
	}
	return err
}

// checkSubscription returns why a subscription cannot be created.
func (r *restore) checkSubscription(ctx context.Context, s subscription) error {
	if err := r.checkAllowed(ctx, r.As, auth.Read, auth.Cursor); err != nil {
		return err
	}
	dead := s.config.DeadLetters
	if dead == "" {
		return nil
	}
	if dead == r.As {
		return leftOut("its dead letters would go to the restored log itself")
	}
	if err := r.checkAllowed(ctx, dead, auth.Append); err != nil {
		return err
	}
	// The node would create that log, and so take its name from a restore of the dead letters.
	_, err := r.Client.Log(ctx, dead)
	if errors.Is(err, api.ErrNotFound) {
		return leftOut(fmt.Sprintf("the log %s for its dead letters is missing; restore or create it", dead))
	}
	return err
}
