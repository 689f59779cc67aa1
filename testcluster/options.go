package testcluster

import (
	"log/slog"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
)

type options struct {
	seed          uint64
	store         blobstore.Raw
	config        func(i int, c *node.Config)
	logger        *slog.Logger
	peers, bucket Link
	backoff       time.Duration
	hedgePercent  int
	wrapStore     func(blobstore.Raw) blobstore.Raw
	nodeStore     func(i int, raw blobstore.Raw, o *blobstore.Options) blobstore.Raw
	journalStores func(i int) map[string]blobstore.Raw
	secure        bool
	keyStore      *blobtest.Mem // nil: the nodes have no keys
}

// An Option changes how New makes a cluster.
type Option func(*options)

// WithSeed sets what chance in the network starts from. Default 1.
func WithSeed(seed uint64) Option { return func(o *options) { o.seed = seed } }

// WithStore puts the nodes on a store, which the caller closes. Default: one in
// memory.
func WithStore(raw blobstore.Raw) Option { return func(o *options) { o.store = raw } }

// WithConfig changes the configuration of each life of each node before it is
// opened: node i's, from 0. What the harness fills in is in it.
func WithConfig(change func(i int, c *node.Config)) Option {
	return func(o *options) { o.config = change }
}

// WithLogger also logs there what the nodes log. The last of it, from Info on,
// is told anyway if the test fails.
func WithLogger(l *slog.Logger) Option { return func(o *options) { o.logger = l } }

// WithLinks sets the links of a network without faults: peers between nodes and clients, and
// store between nodes and the store. Their default delays are 0.2 to 0.5 ms and 0.5 to 2.5 ms.
// In a testing/synctest bubble both need a delay, because the bubble's clock advances only while
// all its goroutines are blocked.
func WithLinks(peers, store Link) Option {
	return func(o *options) { o.peers, o.bucket = peers, store }
}

// WithBackoff sets how long a node waits at most before it tries a request to the
// store again. Default 100 ms.
func WithBackoff(most time.Duration) Option { return func(o *options) { o.backoff = most } }

// WithHedging lets nodes send slow requests to the store again, as they do by default outside tests. Without it they
// do not, so that a fault that holds one request holds its call.
func WithHedging() Option { return func(o *options) { o.hedgePercent = 0 } }

// WithStoreWrapper puts wrap's result between the nodes and the store, for example [blobtest.LikeS3]. [Cluster.Store]
// and the audit bypass it.
func WithStoreWrapper(wrap func(blobstore.Raw) blobstore.Raw) Option {
	return func(o *options) { o.wrapStore = wrap }
}

// WithNodeStore gives each node its own way to the store, for example a link with a limited rate. wrap is called once
// for node i, and its result serves all the node's lives. It lies in front of the node's Faults.
//
// wrap may change o, the options of the node's bucket. They have short timeouts for tests, and the zero value has the
// defaults of wpd serve.
func WithNodeStore(wrap func(i int, raw blobstore.Raw, o *blobstore.Options) blobstore.Raw) Option {
	return func(o *options) { o.nodeStore = wrap }
}

// WithJournalStores gives the nodes journal buckets. stores is called for each life of node i, and returns them
// by the names of their hosts in the network. A kill or a pause of the node also cuts it off from those.
func WithJournalStores(stores func(i int) map[string]blobstore.Raw) Option {
	return func(o *options) { o.journalStores = stores }
}

// bucketOptions returns the options of a node's buckets, without a logger.
func (o options) bucketOptions() blobstore.Options {
	return blobstore.Options{RequestTimeout: 2 * time.Second, BackoffMin: 5 * time.Millisecond, BackoffMax: o.backoff, HedgePercent: o.hedgePercent}
}

func makeOptions(opts []Option) options {
	o := options{
		seed:   1,
		peers:  Link{Delay: 200 * time.Microsecond, Jitter: 300 * time.Microsecond},
		bucket: Link{Delay: 500 * time.Microsecond, Jitter: 2 * time.Millisecond},

		backoff:      100 * time.Millisecond,
		hedgePercent: -1,
	}
	for _, set := range opts {
		set(&o)
	}
	if o.store == nil {
		o.store = blobtest.NewMem()
	}
	return o
}
