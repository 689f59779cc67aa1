package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	switchPause = time.Minute // at most, between two changes of a log's durability
	// repairSpan is how long it may take to replace the chains that have lost a journal. A node
	// whose journal has failed often is avoided for ten minutes.
	repairSpan = 10*time.Minute + recoveryTime
)

// switched are the logs whose durability changes. The first begins with journals.
var switched = []string{"a", expiring, "c", testcluster.ExclusiveLog}

// hasJournals reports whether logs can be acknowledged from journals.
func (w *world) hasJournals() bool { return !w.stateless || w.zones != nil }

// uploadInterval is long with most seeds, so that faults meet entries that only journals have.
func (w *world) uploadInterval() time.Duration {
	return []time.Duration{time.Second, 15 * time.Second, 40 * time.Second}[w.seed/3%3]
}

// switchDurability changes the durability of random logs until ctx ends.
func (w *world) switchDurability(ctx context.Context, client *wpd.Client, rnd *rand.Rand) {
	set := func(name string, to wpd.Durability) {
		ctx, cancel := context.WithTimeout(ctx, callSpan)
		defer cancel()
		var from wpd.Durability
		log, err := testcluster.OpenLog(ctx, client, name)
		if err == nil {
			err = log.Configure(ctx, func(c *wpd.LogConfig) { from, c.Durability = c.Durability, to })
		}
		switch {
		case err == nil && from != to:
			w.logf("log %s has durability %v", name, to)
			w.did(switches, 1)
		case err != nil && ctx.Err() == nil && !excused(err):
			w.Errorf("set the durability of log %s: %v", name, err)
		}
	}
	if w.stateless {
		set(database, wpd.DurabilityJournal)
	}
	for i, name := range switched {
		if i == 0 || rnd.IntN(2) == 0 {
			set(name, wpd.DurabilityJournal)
		}
	}
	for sleepUpTo(ctx, rnd, switchPause) {
		set(switched[rnd.IntN(len(switched))], []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal, wpd.DurabilityJournal}[rnd.IntN(3)])
	}
}

// blackout cuts the power of all nodes at once. Each disk hangs in its next write, which is lost.
func (d dice) blackout() fault {
	hang := d.under(2 * time.Second)
	f := fault{kind: "blackout", what: fmt.Sprintf("%v after the next write", hang)}
	for i := range d.nodes {
		f.parts = append(f.parts, "life of "+name(i))
	}
	var all []*ending
	var once sync.Once
	dark := make(chan struct{})
	cut := func() {
		for _, x := range all {
			x.kill()
			x.node.Disk.Next(nil)
		}
		close(dark)
	}
	f.begin = func(w *world) {
		for _, k := range w.keepers {
			all = append(all, &ending{keeper: k})
		}
		for _, x := range all {
			x.node.Disk.Next(func(func() error) error {
				once.Do(func() { time.AfterFunc(hang, cut) })
				<-dark
				x.kill() // it may have begun to start in that very moment
				return testcluster.ErrCut
			})
		}
	}
	f.end = func(*world) (hits int) {
		once.Do(cut)
		<-dark
		time.Sleep(time.Millisecond) // the hanging writes return
		for _, x := range all {
			hits += int(x.hits.Load())
			x.release()
		}
		return hits
	}
	return f
}

// damagedJournals kills a node and ruins all its journals.
func (d dice) damagedJournals() fault {
	kinds := []struct {
		name string
		from int64 // a file that ends here takes no damage: one without records has only its header
		ruin func(path string) error
	}{
		{"deleted", 0, os.Remove},
		{"truncated", 5000, func(path string) error { return os.Truncate(path, 5000) }},
		{"header-flipped", 20, func(path string) error { return flip(path, 20, 1<<30) }},
		{"sectors-flipped", 4096 + 100, func(path string) error { return flip(path, 4096+100, 512) }},
	}
	k := kinds[d.IntN(len(kinds))]
	return d.life("journals-"+k.name, func(x *ending) {
		x.hold()
		x.node.Kill()
		x.work.Go(func() {
			time.Sleep(time.Millisecond) // a write that had begun has ended
			paths, err := filepath.Glob(filepath.Join(x.node.Dir, journal.DirName, "*", "*.journal"))
			for _, path := range paths {
				if info, failed := os.Stat(path); failed != nil || info.Size() <= k.from {
					err = errors.Join(err, failed)
					continue
				}
				epoch, bad := strconv.ParseUint(strings.TrimSuffix(filepath.Base(path), ".journal"), 16, 64)
				x.w.ruined.Store(fragment.Epoch(epoch), filepath.Base(filepath.Dir(path)))
				err = errors.Join(err, bad, k.ruin(path))
				x.hits.Add(1)
			}
			if err != nil {
				x.w.Errorf("damage the journals of %s: %v", x.node.Name, err)
			}
		})
	})
}

// flip inverts a bit in every step-th byte of a file, from an offset on.
func flip(path string, offset, step int) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for ; offset < len(b); offset += step {
		b[offset] ^= 1
	}
	return os.WriteFile(path, b, 0o600)
}

func (w *world) isRuined(epoch fragment.Epoch) bool {
	_, ok := w.ruined.Load(epoch)
	return ok
}

// awaitRepair waits until every chain that has lost a journal is sealed. Journals survive the loss
// of one disk, and the next storm takes another.
func (w *world) awaitRepair() {
	for began := time.Now(); !w.Failed(); _ = retry.Sleep(w.Context(), 5*time.Second) {
		err := w.repaired()
		if err == nil {
			return
		}
		if time.Since(began) > repairSpan {
			w.Errorf("%v after the calm, %v", repairSpan, err)
		}
	}
}

func (w *world) repaired() (err error) {
	var identities []string
	for _, k := range w.keepers {
		identities = append(identities, k.identity())
	}
	for _, k := range w.keepers {
		up := k.node.Node()
		if up == nil {
			return fmt.Errorf("%s does not run", k.node.Name)
		}
		node.MemberOf(up).View(func(s *fsm.State) {
			for c := range s.Unsealed() {
				if w.isRuined(c.Epoch) || slices.ContainsFunc(c.Journals, func(id string) bool { return !slices.Contains(identities, id) }) {
					err = fmt.Errorf("chain %d is %s, although one of its journals %v is lost", uint64(c.Epoch), c.State, c.Journals)
				}
			}
		})
	}
	return err
}
