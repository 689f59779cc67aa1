package sim

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/api"
)

// The keys of Result.Space for recoveries.
const (
	withJournals    = "recovery with journals"
	withoutJournals = "recovery without journals"
	fromBackup      = "recovery of a backup"
	ofOneMoment     = "recovered backups of one moment"
	ofFiveNodes     = "recoveries of five nodes"
	ofOneJournal    = "recoveries with one journal copy"
	withBase        = "recoveries with the base " // and that of their report
	givenUp         = "losses for lack of journals"
	moves           = "move"
)

const (
	copiesPerRun = 3 // of each kind, in a run with storms
	copySpan     = storms*(stormSpan+calmSpan) - calmSpan
)

// copier copies the cluster during a run. It recovers the copies after the run, when the ledger
// knows the outcome of the appends that were under way.
type copier struct {
	w             *world
	journalCopies int
	target        *blobtest.Mem  // of all backups, so the later ones are incremental
	backups       chan takenCopy // for the restorer, which skips those that do not fit

	mu     sync.Mutex
	copies []takenCopy
}

type takenCopy struct {
	bucketCopy
	kind   string
	at     time.Duration
	checks []recoveryCheck
}

func newCopier(w *world, journalCopies int) *copier {
	return &copier{w: w, journalCopies: journalCopies, target: blobtest.NewMem(), backups: make(chan takenCopy, copiesPerRun)}
}

// atRandom calls f at a random moment in each of copiesPerRun equal parts of the run.
func (c *copier) atRandom(ctx context.Context, rnd *rand.Rand, f func()) {
	const part = copySpan / copiesPerRun
	for i := range time.Duration(copiesPerRun) {
		at := i*part + time.Duration(rnd.Int64N(int64(part)))
		if retry.Sleep(ctx, max(at-time.Since(c.w.start), 0)) != nil {
			return
		}
		f()
	}
}

func (c *copier) copyAtRandom(ctx context.Context, rnd *rand.Rand) {
	c.atRandom(ctx, rnd, func() { c.copyCluster(rnd) })
}

// backUpAtRandom repeats each backup until the faults let it succeed.
func (c *copier) backUpAtRandom(ctx context.Context, rnd *rand.Rand) {
	c.atRandom(ctx, rnd, func() {
		for !c.w.onSomeNode(ctx, rnd, "backup", c.backUp) && sleepUpTo(ctx, rnd, pauseSpan) {
			continue
		}
	})
}

// begin notes what was promised so far.
func (c *copier) begin(kind string, checks ...recoveryCheck) takenCopy {
	return takenCopy{
		bucketCopy: bucketCopy{Ledger: c.w.ledger, Moment: c.w.ledger.Now(), DataDir: c.w.TempDir()},
		kind:       kind, at: time.Since(c.w.start), checks: append(slices.Clone(checks), c.w.relay.promise()),
	}
}

func (c *copier) keep(taken takenCopy, bucket *blobtest.Mem) {
	taken.Bucket = bucket.Clone()
	taken.Keys = c.w.CopyKeys()
	if taken.Backup != nil {
		select {
		case c.backups <- taken:
		default:
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.copies = append(c.copies, taken)
}

// copyCluster keeps what a kill of all nodes would leave now: once with the journals, and once without.
// Some of the former also get the metadata of a running node, however far behind it is.
func (c *copier) copyCluster(rnd *rand.Rand, checks ...recoveryCheck) {
	synctest.Wait() // no other goroutine runs until this one sleeps, so all copies are of one moment
	c.w.logf("the bucket and the journals are copied")
	whole := c.begin(withJournals, checks...)
	bare := c.begin(withoutJournals, checks...)
	if survivor := c.w.Node(rnd.IntN(c.w.result.Nodes)); survivor.Node() != nil && rnd.IntN(3) == 0 {
		c.w.logf("so is the data directory of %s", survivor.Name)
		if err := os.CopyFS(whole.DataDir, os.DirFS(survivor.Dir)); err != nil {
			c.w.Errorf("copy the data directory of %s: %v", survivor.Name, err)
		}
	}
	dir := c.w.TempDir()
	whole.JournalDirs = []string{dir}
	for _, i := range c.w.All() {
		err := os.CopyFS(dir, os.DirFS(filepath.Join(c.w.Node(i).Dir, journal.DirName)))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			c.w.Errorf("copy the journals of %s: %v", name(i), err)
		}
	}
	if c.w.zones != nil {
		for _, z := range c.w.zones.all() {
			whole.JournalStores = append(whole.JournalStores, blobstore.New(scatter(z.Clone()), blobstore.Options{}))
		}
	}
	for log, chain := range c.w.seals.Exposed() {
		bare.MayLose = append(bare.MayLose, log)
		if c.w.zones == nil && c.intactJournals(dir, chain) <= c.journalCopies/2 {
			whole.MayLose = append(whole.MayLose, log)
		}
		if c.w.seals.HasHole(chain) {
			bare.WithHole = append(bare.WithHole, log)
		}
	}
	whole.WithHole = bare.WithHole
	c.keep(whole, c.w.bucket)
	c.keep(bare, c.w.bucket)
}

// intactJournals counts a chain's journals in a copy. A fault ruins at most one, but another
// member may never have opened its own.
func (c *copier) intactJournals(dir string, chain fragment.Epoch) (n int) {
	paths, err := fs.Glob(os.DirFS(dir), fmt.Sprintf("*/%016x.journal", uint64(chain)))
	if err != nil {
		c.w.Errorf("find the journals of chain %d: %v", uint64(chain), err)
	}
	ruinedOwner, _ := c.w.ruined.Load(chain)
	for _, path := range paths {
		if filepath.Dir(path) != ruinedOwner {
			n++
		}
	}
	return n
}

// backUp makes a backup through a node. The relay works until the backup begins to copy objects.
func (c *copier) backUp(ctx context.Context, n *node.Node) error {
	stop := c.w.relay.start(ctx)
	defer c.w.relay.wait()
	defer stop()
	taken := c.begin(fromBackup)
	report, err := node.Backup(ctx, n, node.BackupConfig{
		ToStore: blobstore.New(c.target, blobstore.Options{}), Progress: func(backup.Progress) { stop() },
		Keep: node.BackupKeepNone, // the copy is recovered in place
	})
	if errs.Has[*backup.DamageError](err) {
		c.w.Errorf("a backup reports damage, and there is none: %v", err)
	}
	if report != nil {
		if !report.OneMoment {
			c.w.logf("the backup is not of one moment: %s", report.OneMomentFailure)
		}
		taken.Backup = report
		c.keep(taken, c.target)
	}
	if report != nil && (errs.Has[*api.IncompleteError](err) || !report.OneMoment) {
		c.w.logf("the backup is incomplete: %v", err)
		return nil
	}
	return err
}

// recoverAll ends the cluster, and recovers and checks each copy.
func (c *copier) recoverAll(checks ...recoveryCheck) {
	// A recovery takes no journals of a node that holds its data directory.
	for _, i := range c.w.All() {
		c.w.Node(i).Kill()
		if err := c.w.Node(i).Wipe(); err != nil {
			c.w.Fatalf("wipe %s: %v", name(i), err)
		}
	}
	time.Sleep(2 * retentionAge) // each copy is older than its logs' retention
	for _, taken := range c.copies {
		if err := c.recover(taken, checks); err != nil {
			c.w.Errorf("%s, copied at %.1fs: %v", taken.kind, taken.at.Seconds(), err)
		}
	}
}

func (c *copier) recover(taken takenCopy, checks []recoveryCheck) error {
	ctx, cancel := context.WithTimeout(c.w.Context(), recoveryTime)
	defer cancel()
	report, err := taken.Recover(ctx, slices.Concat(taken.checks, checks)...)
	if err != nil {
		return err
	}
	c.w.did(taken.kind, 1)
	c.w.did(givenUp, len(report.Lost))
	c.w.did(withBase+report.Base, 1)
	if taken.Backup != nil && taken.Backup.OneMoment {
		c.w.did(ofOneMoment, 1)
	}
	if c.w.result.Nodes == 5 {
		c.w.did(ofFiveNodes, 1)
	}
	if c.journalCopies == 1 {
		c.w.did(ofOneJournal, 1)
	}
	return nil
}
