package offline

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
)

// Bucket holds the chains and logs that were found in a bucket. It is safe for concurrent use.
type Bucket struct {
	store   segment.Store
	cluster fragment.ClusterID // zero if the bucket does not say
	// clusterErr is the error of reading cluster.json: nil, fs.ErrNotExist, or a *checked.RecordError.
	clusterErr error
	opts       Options
	noSpans    bool // only bases will be read, so a survey need not record other spans
	forReading bool // it is Open's, so surveys need the transactions
	skims      bool // surveys use summaries in place of directories; see skim.go
	checkpoint Checkpoint
	run        *backup.RunInfo // nil: the bucket is no backup copy
	meta       metadata
	chains     []*chain    // by epoch
	surveys    []*surveyor // of the chains, the newest first
	logs       []*Log      // by id
	strays     []string    // keys found on the way that are not wpd's

	copies *copies.Reader // nil: reads take no entries from other objects

	recordDamage error         // why a stateless node cannot read its metadata
	recorded     checkpoint.ID // where its records ended; zero if it has none, or they are damaged

	mu    sync.Mutex
	newer *Bucket // the view that reads continue with after a collection; see reopen
}

// Options tune Open and Verify.
type Options struct {
	// Progress is called periodically, never concurrently. It may be nil.
	Progress func(Progress)
	// Metadata gives access to metadata of the bucket's cluster, such as a running node's. It is used in place of the
	// newest checkpoint unless it is older. It may be nil.
	Metadata func(view func(*fsm.State))
	// Keys are for the entries of encrypted logs. Without them Read fails at such entries, and Verify
	// checks only their checksums. May be nil.
	Keys keys.Store
	// At chooses a run of a backup copy: the newest at or before that time. The zero time is the last run, and
	// the only value that another bucket allows. A Finder ignores it.
	At time.Time
	// Previous is an earlier result of Open for the same bucket, or nil. Open then reads only the fragments that are new,
	// and those of chains that were damaged or have been compacted since. It starts over once there is a new chain.
	// Verify and a Finder ignore it.
	Previous *Bucket
}

// Progress is how far a walk over a bucket got.
type Progress struct {
	Objects, Of uint64 // objects checked, and their total
	Bytes       uint64 // read
}

func (o Options) reportProgress(p Progress) {
	if o.Progress != nil {
		o.Progress(p)
	}
}

// progressEvery is how often Progress is called, in objects.
const progressEvery = 64

// Open finds the chains and logs in a bucket. It starts from the newest readable checkpoint, if there is one. It reads
// the indexes, and the directories of the fragments that none covers, but no entries. Damage is not an error here: it is reported by Read and
// Verify. A chain that has lost its last indexes is rebuilt in memory. For a backup copy it shows the run that Options.At chooses.
// Errors: ErrNoCheckpoint; with Options.At also backup.ErrNotCopy, ErrNoRun and ErrRunGone; the store's.
func Open(ctx context.Context, store segment.Store, o Options) (*Bucket, error) {
	return openBucket(ctx, store, o, true)
}

// openBucket is Open. Without skims it reads the directory of every uncompacted fragment.
func openBucket(ctx context.Context, store segment.Store, o Options, skims bool) (*Bucket, error) {
	store, err := o.view(ctx, store)
	if err != nil {
		return nil, fmt.Errorf("open bucket offline: %w", err)
	}
	b := &Bucket{store: store, opts: o, forReading: true, skims: skims}
	if err = b.open(ctx); err == nil {
		err = b.useCopies(ctx)
	}
	b.opts.Previous = nil // or each Bucket would keep all before it in memory
	if err != nil {
		return nil, fmt.Errorf("open bucket offline: %w", err)
	}
	return b, nil
}

// Cluster returns the UUID of the bucket's cluster, or "" if no object that can be read names it.
func (b *Bucket) Cluster() string {
	if b.cluster.IsZero() {
		return ""
	}
	return b.cluster.String()
}

func (b *Bucket) open(ctx context.Context) error {
	b.cluster, b.clusterErr = findCluster(ctx, b.store)
	if checked.VerdictOf(b.clusterErr) == checked.Unanswered {
		return b.clusterErr
	}
	for again := overtakenTries; ; {
		if err := b.loadMetadata(ctx); err != nil {
			return err
		}
		b.noteRun()
		if err := b.surveyChains(ctx); err != nil {
			return err
		}
		switch err := b.checkFresh(ctx); {
		case err == nil && b.skippedTooMuch():
			b.skims = false
		case err == nil && again > 0 && b.overtaken():
			again--
		case err == nil:
			return b.checkDescribed(ctx)
		case !isStale(err):
			return err
		}
	}
}

// surveyChains finds the chains that are not retired, and the logs on them.
func (b *Bucket) surveyChains(ctx context.Context) error {
	b.chains, b.strays = nil, nil
	epochs, err := b.epochs(ctx)
	if err != nil {
		return err
	}
	epochs = b.meta.liveEpochs(epochs)
	// Survey the newest chain first. Whatever a chain says about the end of an older one is then already true when the
	// older one is read.
	slices.Reverse(epochs)
	// A sealed chain does not change, so the order of those listings does not matter.
	sealed, err := b.listChains(ctx, slices.DeleteFunc(slices.Clone(epochs), b.meta.mayGrow))
	if err != nil {
		return err
	}
	var p Progress
	for _, e := range epochs {
		var c *chain
		if !b.meta.mayGrow(e) {
			c, sealed = sealed[0], sealed[1:]
		} else if c, err = b.listChain(ctx, e); err != nil {
			return err
		}
		b.chains = append(b.chains, c)
		b.strays = append(b.strays, c.strays...)
		p.Of += c.listed.Len()
	}
	if err := b.planSurveys(ctx); err != nil {
		return err
	}
	defer b.readAhead(ctx, surveyKeys(b.surveys))()
	var places []*place
	for _, s := range b.surveys {
		done := p.Objects + s.chain.listed.Len()
		found, err := s.run(ctx, b, func(x *segment.Scanned) {
			if p.Objects++; p.Objects%progressEvery == 0 {
				b.opts.reportProgress(p)
			}
		})
		if err != nil {
			return err
		}
		p.Objects = max(p.Objects, done) // with those that it has skipped
		places = append(places, found...)
	}
	slices.Reverse(b.chains)
	b.logs = b.assemble(places)
	b.opts.reportProgress(p)
	return nil
}

// planSurveys sets b.surveys to one for each of b.chains, which has the newest first.
func (b *Bucket) planSurveys(ctx context.Context) error {
	resumable, err := b.surveysOf(ctx, b.opts.Previous)
	if err != nil {
		return err
	}
	earlier := make(map[fragment.Epoch]*surveyor)
	for _, s := range resumable {
		earlier[s.chain.epoch] = s
	}
	b.surveys = nil
	for _, c := range b.chains {
		s := b.newSurveyor(c)
		if was := earlier[c.epoch]; was != nil && c.continues(was) {
			s.resume(was)
		}
		b.surveys = append(b.surveys, s)
	}
	return nil
}

// skippedTooMuch reports whether only the directories can tell what some log is.
func (b *Bucket) skippedTooMuch() bool {
	skipped := slices.ContainsFunc(b.surveys, func(s *surveyor) bool { return s.skipped })
	return skipped && slices.ContainsFunc(b.logs, (*Log).mayLackFork)
}

// epochs lists the chains that have any object, the lowest first. It costs at most a
// request for each.
func (b *Bucket) epochs(ctx context.Context) ([]fragment.Epoch, error) {
	var objects, indexes chainDirectories
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return objects.list(ctx, b.store, fragment.ChainsPrefix()) })
	g.Go(func() error { return indexes.list(ctx, b.store, "index/") })
	if err := g.Wait(); err != nil {
		return nil, err
	}
	b.strays = slices.Concat(b.strays, objects.strays, indexes.strays)
	all := slices.DeleteFunc(indexes.epochs, func(e fragment.Epoch) bool { return e == checkpoint.GuardEpoch })
	all = append(all, objects.epochs...)
	slices.Sort(all)
	return slices.Compact(all), nil
}

// pageKeys is how many keys one request of a listing returns on most stores.
const pageKeys = 1000

// chainDirectories is the directories below a prefix that are named after chains.
type chainDirectories struct {
	epochs []fragment.Epoch
	strays []string // the keys outside of them
}

// list uses up each page of the listing, and then skips the rest of the directory in which it ends.
func (d *chainDirectories) list(ctx context.Context, store segment.Store, prefix string) error {
	for after, more := "", true; more; {
		more = false
		listed := 0
		for key, err := range store.List(ctx, prefix, after) {
			if err != nil {
				return fmt.Errorf("list %s: %w", prefix, err)
			}
			listed++
			dir, _, _ := strings.Cut(strings.TrimPrefix(key, prefix), "/")
			e, err := fragment.ParseEpoch(dir)
			if err != nil || prefix+dir == key {
				d.strays = append(d.strays, key)
				continue
			}
			if len(d.epochs) == 0 || d.epochs[len(d.epochs)-1] != e {
				d.epochs = append(d.epochs, e)
			}
			if listed >= pageKeys {
				after = prefix + dir + "0" // '0' follows '/'
				more = true
				break
			}
		}
	}
	return nil
}

// segment returns the segment.Chain of an epoch.
func (b *Bucket) segment(e fragment.Epoch) segment.Chain {
	return segment.Chain{Cluster: b.cluster, Epoch: e}
}
