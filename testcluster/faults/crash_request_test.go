package faults

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// moment is when a node dies, seen from an object that it creates in a store far
// away.
type moment string

const (
	before    moment = "before it is applied"
	after     moment = "when it is applied"
	early     moment = "with it on its way, and it lands before the next node starts"
	meanwhile moment = "with it on its way, and it lands while the next node starts or works"
)

var moments = []moment{before, after, early, meanwhile}

// death is that of a node at its n-th create, from 1.
type death struct {
	n    int
	when moment
	seed uint64

	way    *blobtest.Rule // what is on its way; nil: nothing
	struck chan string    // gets the key of the create, once way is set
}

// try lets a node die, and another one go on. Without a key there was no n-th
// create; an error is a promise that was broken.
func (d *death) try(t *testing.T, dir string) (key string, err error) {
	bubble.Test(t, func(t *testing.T) {
		// The machine lives on.
		w := &testcluster.World{Raw: blobtest.NewMem(), Dir: dir, Config: node.Config{Log: small(), NoSync: true}}
		l := testcluster.NewLedger(d.seed, nil)
		p := w.Proc()
		var creates, requests atomic.Int32
		d.struck = make(chan string, 1)
		p.Faults.Hook(func(ctx context.Context, op blobtest.Op) error {
			wait(ctx, latency(op))
			if op.Kind != blobtest.Create || int(creates.Add(1)) != d.n {
				return nil
			}
			return d.strike(p, op)
		})
		if err = dieAtWork(t.Context(), p, load(l, 1, 3)); err != nil {
			return
		}
		select {
		case key = <-d.struck:
		default:
			return
		}
		if d.way != nil {
			defer d.way.Release()
		}
		if d.when == early {
			d.way.Release()
		}
		err = goOn(t, l, w, func(blobtest.Op) {
			if int(requests.Add(1)) == 1+d.n%40 && d.when == meanwhile {
				d.way.Release()
			}
		})
	})
	return key, err
}

// strike is what happens to the n-th create, which is about to be applied.
func (d *death) strike(p *testcluster.Proc, op blobtest.Op) error {
	switch d.when {
	case after:
		if err := p.Faults.Below().Create(context.Background(), op.Key, op.Parts); err != nil {
			return err
		}
		fallthrough
	case before:
		d.struck <- op.Key
		p.Cut()
		return testcluster.ErrCut
	}
	d.way = p.Faults.Add(blobtest.Fault{
		Kind: blobtest.Create, Late: true, Count: 1, Match: func(x blobtest.Op) bool { return x.Key == op.Key },
	})
	d.struck <- op.Key
	time.AfterFunc(time.Duration(d.n*7%300)*time.Millisecond, p.Cut)
	return nil
}

// dieAtWork opens a node and puts a load on it, until it is cut off from its store
// or, at the latest, has done its work. Then it is gone.
func dieAtWork(ctx context.Context, p *testcluster.Proc, c testcluster.Load) error {
	dead := make(chan struct{})
	context.AfterFunc(p.WhenCut(), func() {
		p.Kill()
		close(dead)
	})
	err := p.Open(ctx)
	if err == nil {
		_, _ = p.Client().Create(ctx, c.Logs[1], wpd.LogConfig{Dedicated: true}) // if it fails, the load makes another
		err = c.Run(ctx, p.Client())
	}
	if errors.Is(err, testcluster.ErrCut) {
		err = nil
	}
	p.Cut()
	<-dead
	p.Crash()
	return err
}

func (d *death) String() string { return fmt.Sprintf("create %d, %s", d.n, d.when) }
