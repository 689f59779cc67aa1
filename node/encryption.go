package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/disk/paths"
	"github.com/wpd-io/wpd/internal/keys"
	"github.com/wpd-io/wpd/internal/keys/keystore"
	"github.com/wpd-io/wpd/internal/telemetry/metricset"
)

// EncryptionConfig lets a node create, write and read encrypted logs. It needs a key store and
// one master key, the same at all nodes. The zero value is a node without keys.
type EncryptionConfig struct {
	// KeyStore is the URL of the place that holds the logs' keys, in the form of Config.Bucket. It
	// must lie outside the bucket, and should keep no deleted objects. Its loss loses the logs.
	KeyStore string
	// Store is used in place of KeyStore, for tests; the caller closes it.
	Store *blobstore.Bucket

	// MasterKeyFile holds 32 bytes in base64.
	MasterKeyFile string
	// MasterKeyURL names a key of a key service, as gocloud.dev/secrets does. The program
	// imports the driver, for example _ "gocloud.dev/secrets/awskms". Only Open calls the service.
	MasterKeyURL string
	// MasterKey is the master key itself: 32 bytes.
	MasterKey []byte

	// NewLogs encrypts every log and topic that is created through this node.
	NewLogs bool
}

func (e *EncryptionConfig) on() bool { return e.KeyStore != "" || e.Store != nil }

// KeyError means that the key store or the master key cannot be used. No log was opened.
type KeyError struct{ Err error }

func (e *KeyError) Error() string { return e.Err.Error() }
func (e *KeyError) Unwrap() error { return e.Err }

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
	if err := blobstore.CheckURL(e.KeyStore); err != nil {
		return fmt.Errorf("key store: %w", err)
	}
	shown, dir := blobstore.Redact(e.KeyStore), keystore.Dir(e.KeyStore)
	switch {
	case keystore.Overlap(e.KeyStore, c.Bucket):
		return fmt.Errorf("the key store %s and the bucket %s overlap, so copies of the bucket would keep erased keys: choose a place apart from it", shown, blobstore.Redact(c.Bucket))
	case strings.HasPrefix(e.KeyStore, "mem:") && !strings.HasPrefix(c.Bucket, "mem:"):
		return errors.New("the key store mem:// would lose all keys at exit: it needs the bucket mem://")
	case paths.Inside(dir, c.DataDir), paths.Inside(dir, c.CacheDir), paths.Inside(dir, c.JournalDir):
		return fmt.Errorf("the key store %s is inside a directory of the node, and would be lost with it: choose one outside", shown)
	case paths.Inside(e.MasterKeyFile, dir), paths.Inside(e.MasterKeyFile, keystore.Dir(c.Bucket)):
		return fmt.Errorf("the master key file %s is inside the key store or the bucket, whose readers it must keep out: move it elsewhere", e.MasterKeyFile)
	}
	return nil
}

// openKeys checks the key store and the master key, so that a node with wrong ones fails before it
// joins a cluster. It returns the second step, which needs the metadata and makes the cache.
func (n *Node) openKeys(ctx context.Context) (finish func() (keys.Store, error), err error) {
	e := &n.cfg.Encryption
	if !e.on() {
		return func() (keys.Store, error) {
			store := cmp.Or(n.cfg.Log.Keys, keys.None) // tests may give one
			if used := (keyMetadata{n.member}).Used(); len(used) > 0 && store == keys.None {
				n.cfg.Logger.Warn("this node has no key store, so it can neither write nor read the cluster's encrypted logs", "keys", len(used))
			}
			return store, nil
		}, nil
	}
	var master keystore.Master
	if e.MasterKey != nil {
		master, err = keystore.LocalMaster(e.MasterKey)
	} else {
		master, err = keystore.OpenMaster(ctx, e.MasterKeyFile, e.MasterKeyURL)
	}
	if err != nil {
		return nil, &KeyError{err}
	}
	n.closers = append(n.closers, func(context.Context) error { return master.Close() })
	place := e.Store
	if place == nil {
		if place, err = blobstore.Open(ctx, e.KeyStore, blobstore.Options{RequestTimeout: n.cfg.RequestTimeout, Logger: n.cfg.Logger}); err != nil {
			return nil, &KeyError{fmt.Errorf("key store: %w", err)}
		}
		n.closers = append(n.closers, func(context.Context) error { return place.Close() })
	}
	start, err := keystore.Prepare(ctx, n.store, place, master)
	if err != nil {
		return nil, &KeyError{err}
	}
	return func() (keys.Store, error) {
		store, err := start.Finish(ctx, keyMetadata{n.member}.Used())
		if err != nil {
			return nil, &KeyError{err}
		}
		return n.cacheKeys(store)
	}, nil
}

func (n *Node) cacheKeys(store *keystore.Store) (keys.Store, error) {
	cache := keystore.NewCache(store, n.cfg.Logger)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		cache.Run(ctx, keyMetadata{n.member})
	}()
	n.closers = append(n.closers, func(context.Context) error {
		cancel()
		<-ended
		return nil
	})
	var set metricset.Set
	set.GaugeFunc("wpd_keys_cached", "Keys of encrypted logs that the node holds in memory.", func() float64 {
		held, _ := cache.Counts()
		return float64(held)
	})
	set.GaugeFunc("wpd_keys_unavailable", "Keys that logs need and that the node could not load. Those logs are unavailable at this node; wpd key status says why.", func() float64 {
		_, lacking := cache.Counts()
		return float64(lacking)
	})
	return cache, n.register(set.All...)
}

// keyMetadata is the keystore.Metadata of a member.
type keyMetadata struct{ *cluster.Member }

func (m keyMetadata) Used() map[keys.ID]bool {
	used := make(map[keys.ID]bool)
	m.View(func(s *fsm.State) {
		for l := range s.Logs("") {
			for _, id := range l.Keys() {
				used[keys.ID(id)] = true
			}
		}
	})
	return used
}
