package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

func (c *Config) hasJournalBuckets() bool { return len(c.JournalBuckets)+len(c.JournalStores) > 0 }

func (c *Config) validateJournalBuckets() error {
	switch count := len(c.JournalBuckets) + len(c.JournalStores); {
	case count == 0:
		return nil
	case count > fragment.JournalBucketsMax:
		return fmt.Errorf("journal_buckets names %d buckets, want 1 to %d", count, fragment.JournalBucketsMax)
	case slices.Contains(c.JournalBuckets, ""):
		return errors.New("journal_buckets has an empty item: name the bucket, or remove the comma")
	case c.GoCloudBucket != nil:
		return errors.New("journal buckets tell the bucket from a copy of it by its URL, which GoCloudBucket lacks: use Bucket")
	}
	// No URL is quoted before this check, because a comma may have cut a secret in two.
	for i, url := range c.JournalBuckets {
		if !bucketurl.HasScheme(url) {
			err := fmt.Errorf("%w: no scheme: begin it with one, such as s3://, or a directory with ./; write a comma in a URL as %%2C", drivers.ErrURL)
			return &bucketjournal.RefusedError{URL: fmt.Sprintf("number %d", i+1), Err: err}
		}
	}
	for i, url := range c.JournalBuckets {
		if err := c.validateJournalBucket(url, c.JournalBuckets[:i]); err != nil {
			return &bucketjournal.RefusedError{URL: blobstore.Redact(url), Err: err}
		}
	}
	return nil
}

func (c *Config) validateJournalBucket(url string, earlier []string) error {
	dir := bucketurl.Dir(url)
	if secondURL.MatchString(url) || createsNameWithSeparator(dir) {
		return errors.New("it may be several buckets: put commas between them; if it is one directory, make that first")
	}
	if err := drivers.CheckURL(url); err != nil {
		return err
	}
	if _, query, _ := strings.Cut(url, "?"); strings.Contains(query, ",") {
		return errors.New("it has a comma: give each bucket as an item of its own, and write a comma in a URL as %2C")
	}
	if length := len(blobstore.Redact(url)); length > fragment.JournalBucketURLMax {
		return fmt.Errorf("its URL has %d bytes, and the limit is %d", length, fragment.JournalBucketURLMax)
	}
	if strings.HasPrefix(url, "mem:") {
		if !strings.HasPrefix(c.Bucket, "mem:") {
			return errors.New("it would lose acknowledged entries when the process ends: choose a directory or a cloud's bucket")
		}
		return nil // each is a new one
	}
	place := bucketurl.Parse(url)
	switch info, err := os.Stat(dir); {
	case err == nil && !info.IsDir():
		return errors.New("it is a file: choose a directory")
	case place.MayOverlap(bucketurl.Parse(c.Bucket)):
		return errors.New("it overlaps the main bucket: choose a place outside that")
	case place.MayOverlap(bucketurl.Parse(c.Encryption.KeyStore)):
		return errors.New("it overlaps the key store: choose a place outside that")
	case localdisk.Inside(dir, c.DataDir), localdisk.Inside(dir, c.CacheDir), localdisk.Inside(dir, c.JournalDir):
		return errors.New("it is inside a directory of the node, and would be lost with that: choose one outside")
	}
	for _, other := range earlier {
		if place.MayOverlap(bucketurl.Parse(other)) {
			return fmt.Errorf("it overlaps the journal bucket %s: name each journal bucket once", blobstore.Redact(other))
		}
	}
	return nil
}

// A list with another separator than the comma must not pass for one bucket, which would keep one copy of each journal.
var secondURL = regexp.MustCompile(`[\s;|][a-z0-9]+://`)

// createsNameWithSeparator reports whether a path has a name with such a separator that does not exist yet.
func createsNameWithSeparator(dir string) bool {
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if strings.ContainsAny(filepath.Base(dir), " \t\r\n;|:") {
			_, err := os.Stat(dir)
			return errors.Is(err, fs.ErrNotExist)
		}
	}
	return false
}

// journalPlaces returns the journal buckets of the settings.
func (c *Config) journalPlaces() (places []bucketjournal.Place) {
	opts := blobstore.Options{RequestTimeout: c.RequestTimeout, HedgePercent: c.HedgePercent, ReadOnly: c.ReadOnly, Logger: c.storeLogger()}
	for _, url := range c.JournalBuckets {
		open := func(ctx context.Context) (*blobstore.Bucket, func() error, error) {
			if err := c.checkMounted(url, bucketjournal.IdentityKey); err != nil {
				return nil, nil, err
			}
			b, err := drivers.Open(ctx, url, opts)
			if errors.Is(err, drivers.ErrURL) {
				return nil, nil, bucketjournal.WrongSettingError{Err: err}
			}
			if err != nil {
				return nil, nil, err
			}
			return c.guardStore(b), b.Close, nil
		}
		places = append(places, journalPlace(blobstore.Redact(url), open))
	}
	for i, b := range c.JournalStores {
		open := func(context.Context) (*blobstore.Bucket, func() error, error) {
			return c.guardStore(b), func() error { return nil }, nil
		}
		places = append(places, journalPlace(cmp.Or(b.URL(), fmt.Sprintf("store-%d", i+1)), open))
	}
	return places
}

func journalPlace(url string, open func(context.Context) (*blobstore.Bucket, func() error, error)) bucketjournal.Place {
	prices, _ := requestbudget.PricesOrExpress(url)
	return bucketjournal.Place{URL: url, Open: open, CreatePrice: prices.Requests(1, 0, 0, 0)}
}

// probeJournalBucket is bucketjournal.Config.Probe.
func probeJournalBucket(ctx context.Context, b *blobstore.Bucket) error {
	if strings.HasPrefix(b.URL(), "mem:") {
		return nil
	}
	return blobstore.CheckSafety(ctx, b)
}

// journalBuckets are the journal buckets of a node.
type journalBuckets struct {
	set    *bucketjournal.Set // it has no places unless the settings name some
	used   bool               // the settings name some
	url    string             // of the main bucket
	main   *blobstore.Bucket
	origin func() (string, error)
	meters []*bucketjournal.Meter // in the order of the settings
	// required has the result of Set.Require for each chain that the start has looked at.
	required map[fragment.Epoch]error
}

// openJournalBuckets begins to check the buckets, while the metadata are read.
func (c *Config) openJournalBuckets(ctx context.Context, main *blobstore.Bucket, budget *requestbudget.Budget) *journalBuckets {
	j := &journalBuckets{used: c.hasJournalBuckets(), url: main.URL(), main: main, required: make(map[fragment.Epoch]error)}
	places := c.journalPlaces()
	for i := range places {
		j.meters = append(j.meters, meterPlace(ctx, &places[i]))
	}
	config := bucketjournal.Config{Places: places, Budget: budget, Logger: c.Logger}
	if !c.ReadOnly && len(c.JournalStores) == 0 {
		config.Probe = probeJournalBucket
	}
	j.set = bucketjournal.Open(config)
	if j.used {
		j.origin = readOrigin(ctx, main)
	}
	return j
}

// readOrigin begins backup.Origin, and returns a function that waits for the result. It waits on a
// channel, because fake time stands still while a goroutine waits for a mutex.
func readOrigin(ctx context.Context, main *blobstore.Bucket) func() (string, error) {
	var origin string
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		origin, err = backup.Origin(ctx, main)
	}()
	return func() (string, error) {
		<-done
		return origin, err
	}
}

// check refuses buckets that are not this deployment's to use.
func (j *journalBuckets) check(ctx context.Context, cluster fragment.ClusterID) error {
	if !j.used {
		return nil
	}
	origin, err := j.origin()
	if err != nil {
		return &BucketError{URL: j.url, Err: err}
	}
	return j.set.Check(ctx, bucketjournal.Owner{Cluster: cluster.String(), Bucket: j.url, Origin: origin})
}

// beforeTakeover refuses the start of a stateless node that could not seal the running instance's chains.
func (j *journalBuckets) beforeTakeover(ctx context.Context, s *fsm.State) error {
	if s.Cluster().ID.IsZero() {
		return j.beforeFounding(ctx) // no instance runs
	}
	err := j.check(ctx, s.Cluster().ID)
	for c := range s.Unsealed() {
		needsJournals := len(c.JournalBuckets) > 0 && !c.LossAccepted && len(chainmeta.Attachments(s, c.Epoch)) > 0
		if err == nil && needsJournals {
			err = j.require(ctx, c)
		}
	}
	if err == nil {
		err = j.set.Claim(ctx)
	}
	if err != nil {
		return fmt.Errorf("this start has not replaced a running instance: %w", err)
	}
	return nil
}

// beforeFounding refuses to found a cluster with the members of another one. The main bucket may only look
// empty, as a volume does that is not mounted.
func (j *journalBuckets) beforeFounding(ctx context.Context) error {
	if !j.used {
		return nil
	}
	refusal := j.set.CheckUnowned(ctx, j.url)
	if refusal == nil {
		return nil
	}
	switch _, _, err := j.main.ReadRange(ctx, fragment.ClusterKey, 0, 1); {
	case errors.Is(err, fs.ErrNotExist):
		return refusal
	case err != nil:
		return &BucketError{URL: j.url, Err: err}
	}
	return nil // another instance may have been faster, and serve checks whose they are
}

// require looks once at a chain's journals. Its writer may have sealed and swept it since the metadata were
// read, so a refusal counts only if metadata that are read after the look still need the journals.
func (j *journalBuckets) require(ctx context.Context, c *fsm.Chain) error {
	if err, looked := j.required[c.Epoch]; looked {
		return err
	}
	err := j.set.Require(ctx, c.Epoch, c.JournalNonce, c.JournalBuckets)
	j.required[c.Epoch] = err
	if errs.Has[*bucketjournal.MissingError](err) {
		return metalog.ErrReadAgain
	}
	return err
}

// explainUnsealed turns the failure of a stateless node to seal a chain at its start into a
// *bucketjournal.MissingError. It returns other errors as they are.
func explainUnsealed(ctx context.Context, m *cluster.Member, err error) error {
	short, ok := errors.AsType[*journal.TooFewError](err)
	if !ok {
		return err
	}
	if err := m.Confirm(ctx); err != nil { // a newer instance may have sealed and swept the chain
		return fmt.Errorf("seal chain %d: %w", uint64(short.Epoch), err)
	}
	return bucketjournal.Missing(short)
}

// serve makes the buckets the members of the node's new journal chains, if it has any, and sweeps them.
// ctx bounds the call, and running the sweeps. spawn runs a goroutine that the node waits for.
func (j *journalBuckets) serve(ctx, running context.Context, m *cluster.Member, journals *journal.Cluster, spawn func(func())) error {
	if !j.used {
		return nil
	}
	if err := j.check(ctx, m.ClusterID()); err != nil {
		return err
	}
	if err := j.set.Claim(ctx); err != nil {
		return err
	}
	journals.Buckets = j.set
	unsealed := chainsInBuckets(m)
	j.set.StartSweeping(func(e fragment.Epoch) bool { return chainIsOver(m, e) })
	spawn(func() { j.sweepAfterSeals(running, m, unsealed) })
	return nil
}

// chainIsOver reports whether a chain is sealed, or has an epoch that a recovery has skipped.
func chainIsOver(m *cluster.Member, e fragment.Epoch) (over bool) {
	m.View(func(s *fsm.State) {
		c, known := s.Chain(e)
		over = known && c.State == fsm.ChainSealed || !known && e <= s.HighestEpoch()
	})
	return over
}

// chainsInBuckets returns the unsealed chains with journal buckets.
func chainsInBuckets(m *cluster.Member) (epochs []fragment.Epoch) {
	m.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if len(c.JournalBuckets) > 0 {
				epochs = append(epochs, c.Epoch)
			}
		}
	})
	return epochs
}

// sweepAfterSeals asks for a sweep whenever this node has sealed a chain with journal buckets, until ctx ends.
func (j *journalBuckets) sweepAfterSeals(ctx context.Context, m *cluster.Member, unsealed []fragment.Epoch) {
	for {
		changed := m.Changed()
		before := unsealed
		unsealed = chainsInBuckets(m)
		m.View(func(s *fsm.State) {
			for _, e := range before {
				if c, ok := s.Chain(e); ok && c.State == fsm.ChainSealed && c.Sealer == m.Identity() {
					j.set.SweepSoon()
				}
			}
		})
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
