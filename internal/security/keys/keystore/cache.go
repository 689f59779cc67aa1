package keystore

import (
	"context"
	"crypto/hpke"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/security/keys"
)

const (
	// DropWithin is the longest time for which a node still uses a key after its erasure.
	DropWithin = time.Minute

	// A key is dropped at the first check at which it has been unconfirmed for unconfirmedMax. A check
	// takes at most 2 × checkTimeout, and begins checkEvery after the last. The sum is below DropWithin.
	checkEvery     = 5 * time.Second
	checkTimeout   = 5 * time.Second
	unconfirmedMax = 40 * time.Second

	// followedAgeMax is the age up to which a check relies on the last confirmation of a follower. It is below unconfirmedMax.
	followedAgeMax = 20 * time.Second

	// auditEvery is how often a node asks the key store for erasures that its metadata do not show.
	auditEvery = 30 * time.Second
	// auditSkipsMax bounds how many audits in a row the owner of a large key store leaves out.
	auditSkipsMax = int(time.Hour/auditEvery) - 1

	prefetchEvery = time.Second
	// missingRetry keeps the prefetch from asking for lost keys all the time. A use asks at once.
	missingRetry = 5 * time.Minute

	// keptMax is how many keys a node loads before they are used, and keeps however long they are unused.
	// It drops further ones after unusedMax.
	keptMax   = 10_000
	unusedMax = time.Minute
)

// Metadata is what a Cache asks of the cluster.
type Metadata interface {
	// Confirm returns once this node has applied all that was committed before the call.
	Confirm(ctx context.Context) error
	// Confirmed returns a time by which nothing was committed that the metadata lack. It is zero unless they keep
	// themselves confirmed, as those of a read-only instance do. Confirm is costly there.
	Confirmed() time.Time
	// Applied changes whenever Wanted may have.
	Applied() uint64
	// Used says for each of some keys whether a log needs it.
	Used(among []keys.ID) map[keys.ID]bool
	// Wanted returns all keys that logs need. If those are more than most, it returns about as many that may be needed soon.
	Wanted(most int) map[keys.ID]bool
}

// Cache is the keys.Store of a node. It holds the keys of all logs, so that neither a takeover
// nor an outage of the key store delays a log. Of very many keys, it holds the wanted ones and those in use.
//
// An erasure deletes the log first, and then its key. So either of two things confirms that a key
// is not erased: current metadata in which a log uses it, or a key store without a record of
// its erasure. A node that gets neither drops its keys. Another cluster that owns the key store
// erases without these metadata, so the node also reads the records now and then.
type Cache struct {
	log     *slog.Logger
	private func() hpke.PrivateKey
	keep    int // keptMax, except in tests

	mu      sync.RWMutex
	store   *Store           // nil while it is locked
	locked  error            // why
	claim   *Claim           // nil: a command's cache, which belongs to no cluster
	erased  map[keys.ID]bool // used keys with a record of their erasure
	cached  map[keys.ID]*cached
	wanted  map[keys.ID]bool      // at the last prefetch
	missing map[keys.ID]time.Time // keys that logs use and the store lacks, and when it said so
	lacking int                   // keys that logs use, and that the last prefetch could not load
	drops   uint64                // counts dropped keys
	// destroyed has the keys that this node has erased lately, or has tried to, and when. See Sweep.
	destroyed map[keys.ID]time.Time
}

type cached struct {
	key       *keys.Key
	confirmed time.Time // no erasure had finished by then
	used      time.Time // to within checkEvery
}

// NewCache returns an empty cache. Without Run it keeps its keys for ever, which suits a command.
func NewCache(store *Store, log *slog.Logger) *Cache {
	return &Cache{
		store: store, log: log, keep: keptMax, cached: make(map[keys.ID]*cached), missing: make(map[keys.ID]time.Time),
		destroyed: make(map[keys.ID]time.Time),
		private:   sync.OnceValue(func() hpke.PrivateKey { return must(deliveryKEM.GenerateKey()) }),
	}
}

// NewLocked returns the cache of a node whose key store is not open yet. Its calls fail with why.
func NewLocked(why error, log *slog.Logger) *Cache {
	c := NewCache(nil, log)
	c.locked = why
	return c
}

// StillLocked replaces the reason.
func (c *Cache) StillLocked(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.locked = why
}

// Unlock gives a locked cache its key store.
func (c *Cache) Unlock(claim *Claim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.store = claim.store
	c.claim = claim
	c.locked = nil
}

// Store returns the key store, or why it is locked.
func (c *Cache) Store() (*Store, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.store, c.locked
}

// Claim returns the cluster's claim to the key store, or why that is locked.
func (c *Cache) Claim() (*Claim, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.claim, c.locked
}

// CheckOwner implements keys.Owned.
func (c *Cache) CheckOwner(ctx context.Context) error {
	_, err := c.checkOwner(ctx)
	return err
}

func (c *Cache) checkOwner(ctx context.Context) (mayCreate bool, _ error) {
	claim, err := c.Claim()
	if claim == nil {
		return err == nil, err
	}
	return claim.check(ctx)
}

// Create implements keys.Store.
func (c *Cache) Create(ctx context.Context, log string) (keys.ID, error) {
	began := time.Now()
	if mayCreate, err := c.checkOwner(ctx); !mayCreate {
		return keys.ID{}, err
	}
	key, err := c.unlocked().Create(ctx, log)
	if err == nil {
		_, err = c.add(key, began)
	}
	if err != nil {
		return keys.ID{}, err
	}
	return key.ID(), nil
}

// unlocked returns the key store of a cache that is known to be unlocked.
func (c *Cache) unlocked() *Store {
	s, _ := c.Store()
	return s
}

// Cached implements keys.Store.
func (c *Cache) Cached(id keys.ID) *keys.Key {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if e := c.cached[id]; e != nil {
		keys.NoteUse(e.key)
		return e.key
	}
	return nil
}

// Key implements keys.Store.
func (c *Cache) Key(ctx context.Context, id keys.ID) (*keys.Key, error) {
	s, err := c.Store()
	if err != nil {
		return nil, err
	}
	return c.load(ctx, s, id)
}

func (c *Cache) load(ctx context.Context, from *Store, id keys.ID) (*keys.Key, error) {
	if key := c.Cached(id); key != nil {
		return key, nil
	}
	began := time.Now()
	key, err := from.Get(ctx, id)
	if err != nil {
		return nil, err
	}
	return c.add(key, began)
}

func (c *Cache) add(key *keys.Key, confirmed time.Time) (*keys.Key, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.erased[key.ID()] { // the erasure was interrupted, or is under way
		return nil, fmt.Errorf("%w (key %s)", keys.ErrErased, key.ID())
	}
	if e := c.cached[key.ID()]; e != nil {
		return e.key, nil
	}
	key = c.store.withVersions(key) // a cluster key may have come since it was read
	c.cached[key.ID()] = &cached{key: key, confirmed: confirmed, used: time.Now()}
	delete(c.missing, key.ID())
	return key, nil
}

// Destroy implements keys.Store.
func (c *Cache) Destroy(ctx context.Context, id keys.ID) error {
	if err := c.CheckOwner(ctx); err != nil {
		return err
	}
	err := c.unlocked().Destroy(ctx, id)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropLocked(id)
	c.destroyed[id] = time.Now()
	return err
}

func (c *Cache) dropLocked(id keys.ID) {
	if e := c.cached[id]; e != nil {
		e.key.Drop()
		delete(c.cached, id)
		c.drops++
	}
}

// Counts returns how many keys the cache holds, and how many that logs use it could not load.
func (c *Cache) Counts() (held, lacking int) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.cached), c.lacking
}

// Run loads the keys that logs use, and drops erased ones, until ctx ends. The cache must be unlocked.
func (c *Cache) Run(ctx context.Context, m Metadata) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.keepLoaded(ctx, m) })
	wg.Go(func() { c.keepAuditing(ctx, m) })
	for retry.Sleep(ctx, checkEvery) == nil {
		if held, _ := c.Counts(); held > 0 {
			c.evict()
			c.check(ctx, m)
		}
	}
}

// evict drops unused keys from a large cache. It cannot just forget them: their holders would miss an erasure.
func (c *Cache) evict() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for id, e := range c.cached {
		switch {
		case len(c.cached) <= c.keep:
			return
		case keys.WasUsed(e.key) || c.wanted[id]:
			e.used = now
		case now.Sub(e.used) >= unusedMax:
			c.dropLocked(id)
		}
	}
}

// keepAuditing spends about one page of a listing in auditEvery while the cluster owns the key store, because the
// metadata then show the erasures.
func (c *Cache) keepAuditing(ctx context.Context, m Metadata) {
	skips := 0
	for retry.Sleep(ctx, auditEvery) == nil {
		if skips > 0 && c.isOwner(ctx) {
			skips--
			continue
		}
		cost := c.audit(ctx, m)
		skips = min(cost/pageNames-1, auditSkipsMax)
	}
}

func (c *Cache) isOwner(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	claim, _ := c.Claim() // the cache is unlocked
	return claim != nil && claim.Check(ctx) == nil
}

// audit drops the keys that were erased although logs use them. An outage of the key store drops none. cost is that of findIDs.
func (c *Cache) audit(ctx context.Context, m Metadata) (cost int) {
	ctx, cancel := context.WithTimeout(ctx, auditEvery)
	defer cancel()
	if claim, _ := c.Claim(); claim != nil && claim.Refusal() != nil && claim.Check(ctx) == nil {
		c.log.Info("this cluster owns the key store now")
	}
	if held, lacking := c.Counts(); held+lacking == 0 {
		return 0
	}
	erased, cost, err := c.unlocked().findIDs(ctx, erasedPrefix, c.audited())
	if err != nil {
		c.log.Debug("cannot look for erased keys", "err", err)
		return cost
	}
	used := m.Used(slices.Collect(maps.Keys(erased)))
	maps.DeleteFunc(erased, func(id keys.ID, _ bool) bool { return !used[id] })
	c.mu.Lock()
	defer c.mu.Unlock()
	c.erased = erased
	for id := range erased {
		c.dropLocked(id)
	}
	return cost
}

// audited returns the keys that are held, and those that the last audit has found erased.
func (c *Cache) audited() []keys.ID {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(c.cached)), maps.Keys(c.erased))
}

// check confirms the cached keys, and drops the others.
func (c *Cache) check(ctx context.Context, m Metadata) {
	began, needed, err := c.confirm(ctx, m)
	c.mu.Lock()
	defer c.mu.Unlock()
	expired := 0
	for id, e := range c.cached {
		switch keep, answered := needed[id]; {
		case !e.confirmed.Before(began): // it may be newer than the answer
		case err == nil && !answered: // it was loaded meanwhile, and the next check asks for it
		case err == nil && keep:
			e.confirmed = began
		case err == nil:
			c.dropLocked(id)
		case time.Since(e.confirmed) >= unconfirmedMax:
			c.dropLocked(id)
			expired++
		}
	}
	if expired > 0 && ctx.Err() == nil {
		c.log.Warn("dropped keys that may have been erased: neither the leader nor the key store answers", "keys", expired, "err", err)
	}
}

// confirm finds out which of the cached keys were not erased by the time asOf.
func (c *Cache) confirm(ctx context.Context, m Metadata) (asOf time.Time, needed map[keys.ID]bool, _ error) {
	asOf = time.Now()
	follows := time.Since(m.Confirmed()) < followedAgeMax
	if follows {
		asOf = m.Confirmed()
	}
	bounded, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if follows || m.Confirm(bounded) == nil {
		return asOf, m.Used(c.held()), nil
	}
	bounded, cancel = context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	held := c.held()
	erased, _, err := c.unlocked().findIDs(bounded, erasedPrefix, held)
	if err == nil {
		err = c.unlocked().checkPresent(bounded)
	}
	needed = make(map[keys.ID]bool)
	for _, id := range held {
		needed[id] = !erased[id]
	}
	return asOf, needed, err
}

func (c *Cache) held() []keys.ID {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Collect(maps.Keys(c.cached))
}

func (c *Cache) keepLoaded(ctx context.Context, m Metadata) {
	bucket := c.unlocked().bucket.Background()
	var seen [2]uint64
	var failed error
	for lacking := -1; ctx.Err() == nil; _ = retry.Sleep(ctx, prefetchEvery) {
		c.mu.RLock()
		drops := c.drops
		c.mu.RUnlock()
		state := [2]uint64{m.Applied(), drops}
		if state == seen && lacking == 0 {
			continue
		}
		before, background := failed, *c.unlocked()
		background.bucket = bucket
		seen = state
		if lacking, failed = c.prefetch(ctx, &background, m.Wanted(c.keep)); ctx.Err() != nil {
			return
		}
		if failed != nil && before == nil {
			c.log.Warn("cannot load the keys of some logs; they are unavailable at this node until the key store answers", "keys", lacking, "err", failed)
		}
	}
}

// prefetch loads the used keys, and returns how many it lacks. It gives up if the store is unreachable.
func (c *Cache) prefetch(ctx context.Context, from *Store, used map[keys.ID]bool) (lacking int, _ error) {
	var wanted []keys.ID
	c.mu.Lock()
	c.wanted = used
	for id, since := range c.missing {
		if !used[id] || time.Since(since) >= missingRetry {
			delete(c.missing, id)
		}
	}
	for id := range used {
		if _, missing := c.missing[id]; !missing && c.cached[id] == nil {
			wanted = append(wanted, id)
		}
	}
	c.mu.Unlock()

	var warn sync.Once
	g, ctx := errgroup.WithContext(Impatient(ctx)) // the lack is reported soon, and the next round tries again
	g.SetLimit(parallel)
	for _, id := range wanted {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error {
			_, err := c.load(ctx, from, id)
			if !errors.Is(err, keys.ErrMissing) {
				return err
			}
			warn.Do(func() {
				c.log.Error("a log is unavailable without its key; wpd key status lists all such logs", "err", err)
			})
			c.mu.Lock()
			defer c.mu.Unlock()
			c.missing[id] = time.Now()
			return nil
		})
	}
	err := g.Wait()

	c.mu.Lock()
	defer c.mu.Unlock()
	c.lacking = len(c.missing)
	for _, id := range wanted {
		if _, missing := c.missing[id]; !missing && c.cached[id] == nil {
			c.lacking++
		}
	}
	return c.lacking, err
}
