package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

// prefixPlan says how many clients read prefixes, and at what pace.
type prefixPlan struct {
	prefixes  []string      // of one follower each; they all have the accounts
	span      time.Duration // see prefixFollower
	accounts  int
	movePause time.Duration // at most, between two moves of an account
}

var prefixesInStorms = prefixPlan{prefixes: []string{"", "a"}, span: faultSpan, accounts: 2, movePause: 30 * time.Second}

// prefixClients are the followers of prefixes, their audit, and a writer whose logs move under them.
type prefixClients struct {
	w         *world
	audit     *prefixAudit
	accounts  *accounts
	followers []*prefixFollower
}

func newPrefixClients(ctx context.Context, w *world, plan prefixPlan) (*prefixClients, error) {
	client := w.Dial("prefix")
	p := &prefixClients{w: w, audit: &prefixAudit{w: w, logs: make(map[wpd.LogID]*followedLog)}}
	p.accounts = &accounts{w: w, audit: p.audit, pause: plan.movePause}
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
	all := []func(context.Context, *rand.Rand){p.audit.run, p.accounts.run}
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
	if missing := p.w.lacks([]string{prefixEntries, prefixMoves}); missing != "" {
		return fmt.Errorf("the run has not counted %q", missing)
	}
	return nil
}

// accounts appends to a few logs just before and after it moves them. The entries are acknowledged from the bucket, so
// a follower that starts afterwards cannot catch up without them.
type accounts struct {
	w     *world
	audit *prefixAudit
	pause time.Duration
	logs  []*wpd.Log
}

// run appends and moves until ctx ends.
func (a *accounts) run(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, a.pause) {
		log := oneOf(rnd, a.logs...)
		if _, ok := a.append(ctx, log); !ok || a.w.stateless {
			continue
		}
		a.w.onSomeNode(ctx, rnd, "move of an account", func(ctx context.Context, n *node.Node) error {
			return moveLog(ctx, n, log.Name(), name(rnd.IntN(len(a.w.keepers))))
		})
		a.append(ctx, log)
	}
}

// append reports whether the entry was acknowledged. It is safe for concurrent use.
func (a *accounts) append(ctx context.Context, log *wpd.Log) (wpd.LSN, bool) {
	ctx, cancel := context.WithTimeout(ctx, callSpan)
	defer cancel()
	var lsn wpd.LSN
	out, err := log.Writer(ctx)
	if err == nil {
		defer a.w.closeLater(out)
		lsn, err = out.Append(ctx, []byte(time.Since(a.w.start).String()))
	}
	if err == nil {
		a.audit.reached(log.ID(), log.Name(), lsn+1)
	} else if !excused(err) && !errors.Is(err, context.Canceled) {
		a.w.Errorf("append to %s: %v", log.Name(), err)
	}
	return lsn, err == nil
}
