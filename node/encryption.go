package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
)

// EncryptionConfig lets a node create, write and read encrypted logs. It needs a key store and
// one master key, the same at all nodes. The zero value is a node without keys.
type EncryptionConfig struct {
	// KeyStore is the URL of the place that holds the logs' keys, in the form of Config.Bucket. It
	// must be outside the bucket, and should not retain deleted objects. If it is lost, so are the
	// encrypted logs.
	KeyStore string
	// Store is used in place of KeyStore, for tests; the caller closes it.
	Store *blobstore.Bucket

	// MasterKeyFile holds 32 bytes in base64.
	MasterKeyFile string
	// MasterKeyURL names a key of a key service, as gocloud.dev/secrets does. The program
	// imports the driver, for example _ "gocloud.dev/secrets/gcpkms". The node calls the service only
	// until it has opened the key store. AWS KMS needs no import.
	MasterKeyURL string
	// MasterKey is the master key itself: 32 bytes.
	MasterKey []byte

	// NewLogs encrypts every log and topic that is created through this node.
	NewLogs bool

	// AllowMissingKeys lets a stateless node start although it lacks keys that logs need, so that it serves
	// the other logs. Without it, Open returns a *KeyError and leaves the bucket to the running instance.
	AllowMissingKeys bool
}

func (e *EncryptionConfig) on() bool { return e.KeyStore != "" || e.Store != nil }

func (c *Config) validateEncryption() error {
	e := &c.Encryption
	named := e.MasterKeyFile != "" || e.MasterKeyURL != ""
	switch {
	case !e.on() && (named || e.MasterKey != nil):
		return errors.New("a master key is given, but no key store: add --key-store URL, a place outside the bucket")
	case !e.on() && e.NewLogs:
		return errors.New("encrypting new logs needs --key-store, and --master-key-file or --master-key-url")
	case !e.on():
		return nil
	case named && e.MasterKey != nil:
		return errors.New("two master keys: MasterKey is used in place of MasterKeyFile and MasterKeyURL")
	case e.MasterKey == nil:
		if err := keystore.CheckMaster(e.MasterKeyFile, e.MasterKeyURL); err != nil {
			return err
		}
	}
	if e.Store != nil {
		return nil
	}
	if err := drivers.CheckURL(e.KeyStore); err != nil {
		return fmt.Errorf("key store: %w", err)
	}
	shown, dir := blobstore.Redact(e.KeyStore), bucketurl.Dir(e.KeyStore)
	switch {
	case bucketurl.Parse(e.KeyStore).MayOverlap(bucketurl.Parse(c.Bucket)):
		return fmt.Errorf("the key store %s and the bucket %s overlap, so copies of the bucket would keep erased keys: choose a place apart from it", shown, blobstore.Redact(c.Bucket))
	case strings.HasPrefix(e.KeyStore, "mem:") && !strings.HasPrefix(c.Bucket, "mem:"):
		return errors.New("the key store mem:// would lose all keys at exit: it needs the bucket mem://")
	case localdisk.Inside(dir, c.DataDir), localdisk.Inside(dir, c.CacheDir), localdisk.Inside(dir, c.JournalDir):
		return fmt.Errorf("the key store %s is inside a directory of the node, and would be lost with it: choose one outside", shown)
	case localdisk.Inside(e.MasterKeyFile, dir), localdisk.Inside(e.MasterKeyFile, bucketurl.Dir(c.Bucket)):
		return fmt.Errorf("the master key file %s is inside the key store or the bucket, whose readers it must keep out: move it elsewhere", e.MasterKeyFile)
	}
	return nil
}

// unlockBackoff paces the tries of a node whose key store or key service did not answer.
var unlockBackoff = retry.Backoff{Min: time.Second, Max: 15 * time.Second}

// openKeys checks the key store and the master key, so that a node with wrong ones fails before it
// joins a cluster. It returns the second step, which needs the metadata and makes the cache. If the key
// store or the key service does not answer, the node starts locked: it serves plain logs, and tries again.
// It does so too if the key store is older than the cluster's data keys. A stateless node would replace
// an instance that may have the keys, so it calls keyAdmin.beforeTakeover between the two steps.
func (n *Node) openKeys(ctx context.Context) (finish func() (keys.Store, error), err error) {
	e, k := &n.cfg.Encryption, &n.keyStore
	k.node = n
	if !e.on() {
		store := cmp.Or(n.cfg.Keys, keys.None)
		if store == keys.None && !e.AllowMissingKeys {
			k.beforeTakeover = refuseEncryptedLogs
		}
		return func() (keys.Store, error) {
			if s := k.status(); s != nil {
				n.cfg.Logger.Warn("this node has no key store, so it can neither write nor read the cluster's encrypted logs; "+
					"start it with --key-store and the master key", "keys", s.GetUnavailable())
			}
			return store, k.registerMetrics()
		}, nil
	}
	var master keystore.Master
	if e.MasterKey != nil {
		master, err = keystore.LocalMaster(e.MasterKey)
	} else {
		master, err = keystore.OpenMaster(ctx, e.MasterKeyFile, e.MasterKeyURL)
	}
	if err != nil {
		return nil, &KeyError{Err: err}
	}
	n.closers = append(n.closers, func(context.Context) error { return master.Close() })
	place := e.Store
	if place == nil {
		if place, err = drivers.Open(ctx, e.KeyStore, blobstore.Options{RequestTimeout: n.cfg.RequestTimeout, ReadOnly: n.cfg.ReadOnly, Logger: n.cfg.storeLogger()}); err != nil {
			return nil, &KeyError{Err: fmt.Errorf("key store: %w", err)}
		}
		n.closers = append(n.closers, func(context.Context) error { return place.Close() })
	}
	if err := blobstore.RequireSorted(place); err != nil {
		return nil, &KeyError{Err: fmt.Errorf("key store: %w", err)}
	}
	place = n.cfg.guardStore(place)
	origin, err := backup.Origin(ctx, n.store)
	if err != nil {
		return nil, &BucketError{URL: n.store.URL(), Err: err}
	}
	// A node that starts locked serves its plain logs, which is better than waiting for the key store.
	starting := keystore.Impatient(ctx)
	start, locked := keystore.Prepare(starting, n.store, place, master)
	if locked != nil && (!errors.Is(locked, keys.ErrUnreachable) || ctx.Err() != nil) {
		return nil, &KeyError{Err: locked}
	}
	k.cache = keystore.NewLocked(fmt.Errorf("%w: the node is starting", keys.ErrUnreachable), n.cfg.Logger)
	checked := false // once is enough, because later keys come from an instance that has the same key store
	k.beforeTakeover = func(ctx context.Context, s *fsm.State) error {
		if checked || locked != nil {
			return nil
		}
		err := e.checkKeyStore(keystore.Impatient(ctx), start, usedKeys(s))
		checked = err == nil
		if errors.Is(err, keys.ErrUnreachable) && ctx.Err() == nil {
			locked = err
			return nil
		}
		return err
	}
	unlock := func(ctx context.Context) (err error) {
		if start == nil {
			if start, err = keystore.Prepare(ctx, n.store, place, master); err != nil {
				return err
			}
		}
		finish := start.Finish
		if n.cfg.ReadOnly {
			finish = start.FinishReadOnly
		}
		var used map[keys.ID]bool
		n.member.View(func(s *fsm.State) { used = usedKeys(s) })
		claim, err := finish(ctx, used, func() (me keystore.Owner) {
			n.member.View(func(s *fsm.State) {
				c := s.Cluster()
				me = keystore.Owner{Cluster: c.ID.String(), Incarnation: c.Incarnation, Origin: origin, Bucket: n.store.URL(), Stateless: n.cfg.Stateless || n.cfg.ReadOnly}
			})
			return me
		})
		if errs.Has[*keystore.OutdatedError](err) {
			start = nil // the next try opens the store again, in case an operator has updated it
		}
		if err != nil {
			return err
		}
		k.cache.Unlock(claim)
		if claim.Refusal() != nil {
			n.cfg.Logger.Warn("encrypted logs can be read and written, but this cluster does not own its key store", "err", claim.Refusal())
		}
		return nil
	}
	return func() (keys.Store, error) {
		if locked == nil {
			locked = unlock(starting)
		}
		if locked != nil {
			// The node starts without its keys only if a later try can succeed.
			outdated := errs.Has[*keystore.OutdatedError](locked)
			unreachable := errors.Is(locked, keys.ErrUnreachable) && ctx.Err() == nil
			if !outdated && !unreachable {
				return nil, &KeyError{Err: locked}
			}
			k.cache.StillLocked(locked)
			n.cfg.Logger.Error("encrypted logs are locked at this node until it can open the key store; it serves all other logs", "err", locked)
		}
		n.runKeys(locked != nil, unlock)
		return k.cache, k.registerMetrics()
	}, nil
}

// refuseEncryptedLogs is keyAdmin.beforeTakeover without a key store.
func refuseEncryptedLogs(_ context.Context, s *fsm.State) error {
	if fsm.KeyCount(s) == 0 {
		return nil
	}
	return missingKeys(keys.ErrNoFlags)
}

// checkKeyStore returns a *KeyError unless the key store can serve the logs that need the used keys.
func (e *EncryptionConfig) checkKeyStore(ctx context.Context, start *keystore.Start, used map[keys.ID]bool) error {
	if err := start.Open(ctx, used); err != nil {
		return &KeyError{Err: err}
	}
	if e.AllowMissingKeys {
		return nil
	}
	switch err := start.CheckComplete(ctx, used); {
	case errors.Is(err, keys.ErrMissing):
		return missingKeys(err)
	case err != nil:
		return &KeyError{Err: err}
	}
	return nil
}

func missingKeys(cause error) error {
	return &KeyError{Err: fmt.Errorf("this start lacks keys that the bucket needs, so it has not replaced a running instance: %w. "+
		"If the keys are lost for good, --allow-missing-keys serves the other logs", cause)}
}

// runKeys unlocks the cache if it must, and then keeps it current until the node closes.
func (n *Node) runKeys(locked bool, unlock func(context.Context) error) {
	cache := n.keyStore.cache
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for try := 0; locked; try++ {
			if retry.Sleep(ctx, unlockBackoff.Jittered(try)) != nil {
				return
			}
			if err := unlock(ctx); err != nil {
				cache.StillLocked(err)
				continue
			}
			locked = false
			n.cfg.Logger.Info("the key store is open, and encrypted logs are served")
		}
		var sweeper sync.WaitGroup
		defer sweeper.Wait()
		if !n.cfg.ReadOnly {
			sweeper.Go(func() { cache.Sweep(ctx) })
		}
		cache.Run(ctx, keyMetadata{n.member, confirmRevocations(&n.cfg, n.member, n.journals.buckets)})
	}()
	n.closers = append(n.closers, func(context.Context) error {
		cancel()
		<-ended
		return nil
	})
}

// keyMetadata is the keystore.Metadata of a member.
type keyMetadata struct {
	*cluster.Member
	confirm confirmFunc
}

func (m keyMetadata) Confirm(ctx context.Context) error { return m.confirm(ctx) }

func (m keyMetadata) Confirmed() time.Time { return m.Following().Confirmed }

func (m keyMetadata) Used(among []keys.ID) map[keys.ID]bool {
	used := make(map[keys.ID]bool, len(among))
	for some := range slices.Chunk(among, keysPerView) {
		m.View(func(s *fsm.State) {
			for _, id := range some {
				used[id] = fsm.KeyInUse(s, fragment.KeyID(id))
			}
		})
	}
	return used
}

// keysPerView keeps a check of many keys from delaying commands.
const keysPerView = 1024

func (m keyMetadata) Wanted(most int) (wanted map[keys.ID]bool) {
	m.View(func(s *fsm.State) {
		if fsm.KeyCount(s) <= most {
			wanted = usedKeys(s)
		} else {
			wanted = attachedKeys(s, m.Identity(), most)
		}
	})
	return wanted
}

func usedKeys(s *fsm.State) map[keys.ID]bool {
	used := make(map[keys.ID]bool, fsm.KeyCount(s))
	for id := range fsm.KeysInUse(s) {
		used[keys.ID(id)] = true
	}
	return used
}

// attachedKeys returns the keys of some logs that a node writes. It looks at no more than most logs.
func attachedKeys(s *fsm.State, node string, most int) map[keys.ID]bool {
	attached := make(map[keys.ID]bool)
	for c := range s.Unsealed() {
		if c.Node != node {
			continue
		}
		for l := range s.LogsOn(c.Epoch) {
			if most == 0 {
				return attached
			}
			most--
			for _, id := range l.Keys() {
				attached[keys.ID(id)] = true
			}
		}
	}
	return attached
}
