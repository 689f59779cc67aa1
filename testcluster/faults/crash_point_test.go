package faults

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/crash"
)

// point is a crash: in the middle of an operation of a recording, with some of
// what was not synced.
type point struct {
	op, fate int
	seed     uint64
}

func (p point) String() string { return fmt.Sprintf("%d.%d", p.op, p.fate) }

// tell says where a crash is that has broken a promise, and how to repeat it.
func (r *recording) tell(p point) string {
	at := "at the end"
	if p.op < len(r.Ops) {
		d, _ := r.Before(p.op)
		at = fmt.Sprintf("in the middle of: %s (%q)", r.Ops[p.op], d.Path(r.Ops[p.op].File))
	}
	return fmt.Sprintf("%s\nrepeat with -run '^TestCrashPoints$' -seed %d -point %s -recording %s", at, p.seed, p, r.keep())
}

// fates is how many subsets of what was not synced are tried at an operation, at
// most: nothing, everything, and what chance wants.
const fates = 6

func (p point) left(d *crash.Disk) crash.Tree {
	switch p.fate {
	case 0:
		return d.Left(crash.Nothing)
	case 1:
		return d.Left(crash.Everything)
	}
	return d.Left(crash.Some(rand.New(rand.NewPCG(p.seed, uint64(p.op*fates+p.fate)))))
}

// points draws crashes of a recording, from an operation on, that leave different
// things behind, or the same after something else was told the world outside; most
// of them at most. No operation has a second one before each has had one.
func points(r *crash.Recording, first, most int, seed uint64) []point {
	var all []point
	for op := first; op < len(r.Ops); op++ {
		for fate := range fates {
			all = append(all, point{op, fate, seed})
		}
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	type state struct {
		tree [sha256.Size]byte
		said int
	}
	seen, hit := make(map[state]bool), make(map[int]bool)
	var drawn []point
	for _, second := range []bool{false, true} {
		for _, p := range all {
			if len(drawn) == most {
				return drawn
			}
			if hit[p.op] && !second {
				continue
			}
			d, said := r.Before(p.op)
			if s := (state{p.left(d).Sum(), len(said)}); !seen[s] {
				seen[s], hit[p.op] = true, true
				drawn = append(drawn, p)
			}
		}
	}
	return drawn
}

// try crashes a recorded life at a point, in an empty directory, and goes on from
// there. An error is a promise that was broken.
func (p point) try(t *testing.T, r *crash.Recording, dir string) (err error) {
	d, said := r.Before(p.op)
	if err := p.left(d).Write(dir); err != nil {
		return err
	}
	bubble.Test(t, func(t *testing.T) {
		l := testcluster.NewLedger(p.seed, nil)
		if err = l.Replay(t.Context(), bytes.NewReader(said)); err != nil {
			return
		}
		w, closeWorld, werr := worldIn(dir)
		if err = werr; err == nil {
			defer closeWorld()     //nolint:errcheck // all is read by then
			w.Config.NoSync = true // one power loss is enough
			err = goOn(t, l, w, nil)
		}
	})
	return err
}
