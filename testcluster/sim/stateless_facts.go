package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	factPause  = 10 * time.Second // at most, between two changes
	factPrefix = "fact-"

	factsAcknowledged = "acknowledged changes of tokens and empty logs" // keys of Result.Space
	factsRefused      = "refused changes of tokens and empty logs"
)

// facts makes changes that only the metadata hold, and checks that each is as its caller was told.
type facts struct {
	w *world

	mu      sync.Mutex // guards what follows
	names   int
	settled []fact
}

// fact is a change whose caller was told that it happened, or that it never will.
type fact struct {
	what    string // such as "token fact-7"
	refusal error
}

// run makes changes through random instances, also superseded ones, until ctx ends.
func (f *facts) run(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, factPause) {
		up := f.w.pickNode(rnd).Node()
		if up == nil {
			continue
		}
		client, name := up.Client(), f.newName()
		limited, cancel := context.WithTimeout(ctx, callSpan)
		if rnd.IntN(4) == 0 {
			_, err := client.Create(limited, name, wpd.LogConfig{})
			f.settle("log "+name, err)
		} else if f.makeNamedToken(limited, client, name) && rnd.IntN(2) == 0 {
			f.settle("revocation of "+name, client.RevokeToken(limited, name))
		}
		cancel()
	}
}

func (f *facts) newName() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.names++
	return fmt.Sprint(factPrefix, f.names)
}

// makeToken reports whether a new token was acknowledged.
func (f *facts) makeToken(ctx context.Context, client *wpd.Client) bool {
	return f.makeNamedToken(ctx, client, f.newName())
}

func (f *facts) makeNamedToken(ctx context.Context, client *wpd.Client, name string) bool {
	_, _, err := client.CreateToken(ctx, name, wpd.TokenConfig{Allow: []string{"metrics"}})
	f.settle("token "+name, err)
	return err == nil
}

func (f *facts) settle(what string, err error) {
	if err != nil && !excusedEmbedded(err) {
		f.w.Errorf("%s: %v", what, err)
	}
	switch testcluster.OutcomeOf(err) {
	case testcluster.Acknowledged:
		f.w.did(factsAcknowledged, 1)
	case testcluster.Refused:
		f.w.did(factsRefused, 1)
	default:
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.settled = append(f.settled, fact{what, err})
}

// known returns the facts so far.
func (f *facts) known() []fact {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clip(f.settled)
}

// check compares an instance's metadata with facts that it must know.
func (f *facts) check(ctx context.Context, client *wpd.Client, known []fact) error {
	there := make(map[string]bool)
	for info, err := range client.Logs(ctx, factPrefix) {
		if err != nil {
			return err
		}
		there["log "+info.Name] = true
	}
	tokens, err := client.Tokens(ctx)
	if err != nil {
		return err
	}
	for _, t := range tokens {
		there["token "+t.Name] = true
		there["revocation of "+t.Name] = t.State == wpd.TokenRevoked
		if t.State != wpd.TokenActive && t.State != wpd.TokenRevoked {
			return fmt.Errorf("token %s is %s", t.Name, t.State)
		}
	}
	for _, x := range known {
		switch {
		case x.refusal == nil && !there[x.what]:
			return errors.New(x.what + " was acknowledged, and is gone")
		case x.refusal != nil && there[x.what]:
			return fmt.Errorf("%s is there, although it was refused: %v", x.what, x.refusal)
		}
	}
	return nil
}
