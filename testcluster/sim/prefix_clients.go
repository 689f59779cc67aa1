package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/logservice"
)

// prefixPlan says how many clients read prefixes, and at what pace.
type prefixPlan struct {
	prefixes  []string      // of one follower each; they all have the accounts
	span      time.Duration // see prefixFollower
	accounts  int
	movePause time.Duration // at most, between two moves of an account
	skew      time.Duration // see prefixAudit
}

var prefixesInStorms = prefixPlan{prefixes: []string{"", "a"}, span: faultSpan, accounts: 2, movePause: 30 * time.Second, skew: clockStepMax}

// prefixClients are the followers of prefixes, their audit, and a writer whose logs move under them.
type prefixClients struct {
	w         *world
	audit     *prefixAudit
	accounts  *accounts
	followers []*prefixFollower
}

func newPrefixClients(ctx context.Context, w *world, plan prefixPlan) (*prefixClients, error) {
	client := w.Dial("prefix")
	p := &prefixClients{w: w, audit: &prefixAudit{w: w, skew: plan.skew, logs: make(map[wpd.LogID]*followedLog)}}
	p.accounts = &accounts{w: w, client: client, audit: p.audit, pause: plan.movePause}
	for i := range plan.accounts {
		log, err := client.Create(ctx, fmt.Sprint("account-", i), wpd.LogConfig{})
		if err != nil {
			return nil, err
		}
		p.accounts.logs = append(p.accounts.logs, log)
	}
	for _, prefix := range plan.prefixes {
		p.followers = append(p.followers, &prefixFollower{
			w: w, prefix: prefix, span: plan.span, dialled: client, audit: p.audit, accounts: p.accounts, view: earliestView(),
		})
	}
	return p, nil
}

// clients returns the functions that must run until the faults have ended.
func (p *prefixClients) clients() []func(context.Context, *rand.Rand) {
	all := []func(context.Context, *rand.Rand){p.audit.run, p.accounts.run, p.accounts.runBrief}
	for _, f := range p.followers {
		all = append(all, f.run)
	}
	return all
}

// end checks that each follower gets exactly what the logs hold, from each position that it has kept.
func (p *prefixClients) end(ctx context.Context) error {
	client := p.w.running()[0].Client()
	if err := p.audit.learnEnds(ctx, client); err != nil {
		return err
	}
	rnd := rand.New(rand.NewPCG(p.w.seed, 1<<56))
	for _, f := range p.followers {
		if err := f.end(ctx, rnd); err != nil {
			return err
		}
	}
	if err := p.audit.auditLast(ctx, client); err != nil {
		return err
	}
	if err := p.audit.auditEvidence(); err != nil {
		return err
	}
	if missing := p.w.lacks([]string{prefixEntries, prefixMoves}); missing != "" {
		return fmt.Errorf("the run has not counted %q", missing)
	}
	return nil
}

// accounts appends to a few logs just before and after it moves them. The entries are acknowledged from the bucket, so
// a follower that starts afterwards cannot catch up without them.
type accounts struct {
	w      *world
	client *wpd.Client
	audit  *prefixAudit
	pause  time.Duration
	logs   []*wpd.Log
}

// run appends and moves until ctx ends.
func (a *accounts) run(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, a.pause) {
		log := oneOf(rnd, a.logs...)
		if _, ok := a.append(ctx, log); !ok || a.w.stateless {
			continue
		}
		a.move(ctx, rnd, log)
		a.append(ctx, log)
	}
}

// runBrief creates accounts, appends to them, trims, moves and deletes them, until ctx ends.
func (a *accounts) runBrief(ctx context.Context, rnd *rand.Rand) {
	for n := 0; sleepUpTo(ctx, rnd, a.pause); n++ {
		limited, cancel := context.WithTimeout(ctx, callSpan+briefSteps*a.pause)
		err := a.live(limited, rnd, fmt.Sprint("account-brief-", n))
		cancel()
		if err != nil && !excused(err) && ctx.Err() == nil {
			a.w.Errorf("brief account %d: %v", n, err)
		}
	}
}

const briefSteps = 6 // at most, in the life of a brief account

// live takes an account from its creation to its deletion.
func (a *accounts) live(ctx context.Context, rnd *rand.Rand, account string) error {
	log, err := a.client.CreateOrOpen(ctx, account, wpd.LogConfig{})
	if err != nil {
		return err
	}
	var last, first wpd.LSN
	acked := false
	for range 1 + rnd.IntN(briefSteps) {
		if last, acked = a.append(ctx, log); !acked {
			break
		}
		switch kind := rnd.IntN(6); {
		case kind < 3:
			first = last + 1 - wpd.LSN(rnd.IntN(2))
			err = a.client.Service().Trim(ctx, logservice.Trim{Log: log.ID(), Before: first, Keep: kind == 0})
		case kind == 3:
			a.move(ctx, rnd, log)
		}
		if err != nil {
			return err
		}
		sleepUpTo(ctx, rnd, oneOf(rnd, a.pause/100, a.pause))
	}
	// After a failed append, an entry may yet arrive. A trimmed last entry is unread even if a page has reported the trim.
	if acked && first <= last {
		a.audit.ended(log.ID(), account, last+1)
	}
	if err := a.client.Delete(ctx, account); !errors.Is(err, wpd.ErrNotFound) {
		return err
	}
	return nil
}

func (a *accounts) move(ctx context.Context, rnd *rand.Rand, log *wpd.Log) {
	if a.w.stateless {
		return
	}
	a.w.onSomeNode(ctx, rnd, "move of an account", func(ctx context.Context, n *node.Node) error {
		return moveLog(ctx, n, log.Name(), name(rnd.IntN(len(a.w.keepers))))
	})
}

// append reports whether the entry was acknowledged. It is safe for concurrent use.
func (a *accounts) append(ctx context.Context, log *wpd.Log) (wpd.LSN, bool) {
	ctx, cancel := context.WithTimeout(ctx, callSpan)
	defer cancel()
	var lsn wpd.LSN
	began := time.Now()
	out, err := log.Writer(ctx)
	if err == nil {
		defer a.w.closeLater(out)
		lsn, err = out.Append(ctx, []byte(time.Since(a.w.start).String()))
	}
	if err == nil {
		a.audit.appended(log.ID(), log.Name(), lsn, began)
	} else if !excused(err) && !errors.Is(err, context.Canceled) {
		a.w.Errorf("append to %s: %v", log.Name(), err)
	}
	return lsn, err == nil
}
