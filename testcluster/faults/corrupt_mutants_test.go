package faults

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"path/filepath"
	"runtime/metrics"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/figures"
)

// mutant is something that was damaged.
type mutant struct {
	how  string
	body []byte
}

// perByte is how many mutants there are for each byte of a body: two other bytes in its
// place, and a cut before it.
const perByte = 3

// mutants damages a body in all these ways, or, where that makes more than most, in a
// sample of them. One is good until the next.
func mutants(rnd *rand.Rand, body []byte, most int) iter.Seq[mutant] {
	return func(yield func(mutant) bool) {
		all := perByte * len(body)
		b := append([]byte(nil), body...)
		for k := range min(all, most) {
			if most < all {
				k = rnd.IntN(all)
			}
			at := k / perByte
			m := mutant{fmt.Sprintf("cut to %d bytes", at), b[:at:at]}
			if way := k % perByte; way > 0 {
				flip := byte(1 << rnd.IntN(8))
				if way == 2 {
					flip = byte(1 + rnd.IntN(255))
				}
				b[at] ^= flip
				m = mutant{fmt.Sprintf("byte %d ^ %#02x", at, flip), b}
			}
			if !yield(m) {
				return
			}
			b[at] = body[at]
		}
	}
}

// trial is a run of TestMutants on one world.
type trial struct {
	world
	want map[string]map[string]contents // by view
	*counts
}

// counts are shared by the trials of a run.
type counts struct {
	// Numbers of mutants: all, those that a reader detected, those that passed for something else,
	// and those that a node was started on.
	tried, found, accepted, started atomic.Int64
}

var views = map[string]view{"a node": byNode, "the bucket alone": byBucket, "the second decoder": bySecond}

// bytesMax bounds what is allocated for one mutant. A world's bucket has about 100 KiB.
const bytesMax = 256 << 20

// TestMutants damages one of everything that wpd stores, each byte of it, and looks at
// it in several ways: by decoders, by those who read a bucket alone, and through a node
// that is started on it. Each must find the damage, and report what it hits, or give the
// answers that it gave before.
func TestMutants(t *testing.T) {
	seed := seed(t)
	total := &counts{}
	var trials []*trial
	dir := t.TempDir()
	bubble.Test(t, func(t *testing.T) {
		written := build(t, dir)
		for _, w := range []world{written, written.collect(t, filepath.Join(dir, "collected"))} {
			tr := &trial{world: w, want: make(map[string]map[string]contents), counts: total}
			for name, look := range views {
				all, err := look(t.Context(), tr.copied(t, filepath.Join(dir, "whole")))
				require.NoError(t, err, name)
				require.Len(t, all, 3, name)
				require.NotEmpty(t, all["orders"].lost, "%s: the gap", name)
				require.Greater(t, len(all["orders"].entries), 100, name)
				tr.want[name] = all
			}
			trials = append(trials, tr)
		}
	})
	t.Run("each", func(t *testing.T) {
		for _, tr := range trials {
			for _, s := range tr.specimens(t) {
				t.Run(strings.ReplaceAll(s.String(), "/", "_"), func(t *testing.T) {
					t.Parallel()
					dir := filepath.Join(t.TempDir(), "node")
					bubble.Test(t, func(t *testing.T) { tr.try(t, newRand(seed, s.String()), s, dir) })
				})
			}
		}
	})
	t.Logf("%d mutants, %d found, a node was started on %d", total.tried.Load(), total.found.Load(), total.started.Load())
	figures.Record(t, figures.Mutants, int(total.tried.Load()))
	figures.Record(t, figures.Accepted, int(total.accepted.Load()))
	require.Greater(t, total.found.Load(), total.tried.Load()/2, "so much damage can't be harmless")
}

// smallBytes is up to which size a run for the record damages every byte of those
// things, too, of which each mutant has to be looked at in every way.
const smallBytes = 2 << 10

// effort says how many mutants to make of a specimen at most, and how many of them to
// look at in every way, which takes a thousand times as long as to decode one.
func (s specimen) effort() (most, looks int) {
	switch {
	case figures.ForTheRecord() && !s.summed() && len(s.body) <= smallBytes:
		most = perByte * len(s.body)
		return most, most
	case s.file != "":
		most = figures.Scale(20, 300) // few get beyond the first look
		return most, most
	case !s.summed():
		most = figures.Scale(10, 100)
		return most, most
	}
	return figures.Scale(1200, 1<<20), figures.Scale(8, 40)
}

// summed says that it has a checksum, so that no decoder may take a mutant of it.
func (s specimen) summed() bool {
	dir, _, _ := strings.Cut(s.key, "/")
	return s.file == "" && slices.Contains([]string{"", "chains", "index", "packs", "checkpoint-parts"}, dir)
}

// try damages a specimen, again and again.
func (tr *trial) try(t *testing.T, rnd *rand.Rand, s specimen, dir string) {
	time.Sleep(24 * time.Hour) // a bubble begins in 2000, and so did that of the world
	most, looks := s.effort()
	every, i := max(min(most, perByte*len(s.body))/looks, 1), 0
	for m := range mutants(rnd, s.body, most) {
		before := allocated()
		found, err := s.summed(), error(nil)
		if found {
			err = decoded(m.body)
		}
		if i%every == 0 && err == nil {
			found, err = tr.look(t, s, m, dir)
		}
		if took := allocated() - before; took > bytesMax {
			err = errors.Join(err, fmt.Errorf("%w: it took %d bytes of memory", errAccepted, took))
		}
		i++
		tr.tried.Add(1)
		if found {
			tr.found.Add(1)
		}
		if err != nil {
			tr.accepted.Add(1)
			t.Errorf("%s, %s: %v", s, m.how, err)
		}
	}
}

// look puts a mutant into a world of its own, and reads that through every view. found reports
// whether any view detected the damage.
func (tr *trial) look(t *testing.T, s specimen, m mutant, dir string) (found bool, err error) {
	if s.key+s.file == "" {
		return tr.restore(t, m, dir)
	}
	for name, look := range views {
		if s.key == "" && name != "a node" {
			continue // it looks at the bucket only
		}
		w := tr.copied(t, dir)
		s.put(t, &w, m.body)
		if name == "a node" {
			tr.started.Add(1)
		}
		got, err := look(t.Context(), w)
		noticed := err != nil
		if err == nil {
			noticed, err = compare(tr.want[name], got)
		}
		if errors.Is(err, errAccepted) {
			return false, fmt.Errorf("through %s: %w", name, err)
		}
		found = found || noticed
	}
	return found, nil
}

// restore begins to restore the metadata from a mutant, which must be refused.
func (tr *trial) restore(t *testing.T, m mutant, dir string) (found bool, err error) {
	w := tr.copied(t, dir)
	r, err := node.OpenRecovery(t.Context(), node.RecoverConfig{Store: w.bucket(), DataDir: w.dir, Snapshot: bytes.NewReader(m.body)})
	if err != nil {
		return true, nil
	}
	return false, errors.Join(fmt.Errorf("%w for a restore", errAccepted), r.Close())
}

// compare holds what was read against what must be there: each entry is, or is said
// to be lost.
func compare(want, got map[string]contents) (noticed bool, err error) {
	for name, w := range want {
		g, ok := got[name]
		if !ok {
			return false, fmt.Errorf("%w: log %s is gone", errAccepted, name)
		}
		if g.about != w.about {
			return false, fmt.Errorf("%w: log %s was %s, and is %s", errAccepted, name, w.about, g.about)
		}
		for lsn, entry := range w.entries {
			if have, ok := g.entries[lsn]; have != entry && (ok || !g.isLost(lsn)) {
				return false, fmt.Errorf("%w: log %s, LSN %d was %s, and is %q", errAccepted, name, lsn, entry, have)
			}
			noticed = noticed || g.isLost(lsn)
		}
		if len(g.entries) > len(w.entries) {
			return false, fmt.Errorf("%w: log %s has %d entries, and had %d", errAccepted, name, len(g.entries), len(w.entries))
		}
	}
	if len(got) > len(want) {
		return false, fmt.Errorf("%w: there are %d logs, and were %d", errAccepted, len(got), len(want))
	}
	return noticed, nil
}

// allocated is how many bytes this process has ever allocated.
func allocated() uint64 {
	s := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}
