// Package reading reads logs across chains, including those of other nodes: streams, positions,
// prefetch, and how fresh a tail is. It sees this node's writing through Writer.
//
// Readers that are behind share their requests to the store: see sweep.
//
// A node follows another node's chain once for all its readers, and only while it has
// readers. The writer's feed announces durable fragments, so an idle follower sends no
// requests. If there is no feed and a reader waits, the follower checks the bucket: what is
// durable there belongs to the chain, whether or not the writer is alive.
//
// A follower's view may be stale, and it reports by how much. A linearizable read asks
// the writer, or the bucket once the writer can no longer write. A read-only instance has
// only the bucket, and perhaps the journal buckets: see read_only.go and read_only_journal.go.
package reading

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/encryption"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/tasks"
	"github.com/wpd-io/wpd/wal/txn"
)

// Config is what a Service works with. wal.Config describes the settings.
type Config struct {
	Peers                            Peers
	Cache                            *segment.Cache
	DiskCache                        segment.DiskCache
	CacheBytes                       int64
	PrefetchBytes, PrefetchNodeBytes int64
	Keys                             *encryption.Keys
	// Journals looks at the journal buckets, on a read-only instance that has them; otherwise nil.
	Journals journal.Newest
	// Read opens a stream of any log, and ForgetDeleted drops the node's state of one if it is deleted. They are for bases.
	Read          func(context.Context, api.ReadRequest) (api.Stream, error)
	ForgetDeleted func(fragment.LogID)
	// Inherited returns the producers, stream and transactions with which a fork begins. May be nil.
	Inherited func(context.Context, *fsm.Log) (fragment.LogState, error)
}

// Service serves the reads of one node. Safe for concurrent use.
type Service struct {
	Batches, Bytes, Losses atomic.Uint64 // given, and reported, to readers
	BrokenFeeds, Walks     atomic.Uint64 // of chains that other nodes write

	cfg            Config
	meta           *metadata.Client
	tasks          *tasks.Group
	chains         *chains.Set
	reader         *segment.Reader
	sweep          *sweep
	prefixMemory   *prefixMemory
	follows        follows
	watch          tailWatch
	transactionIDs atomic.Pointer[txn.OpenIDs]
	settle         atomic.Pointer[txn.Settle] // nil until the node has started

	summaries summaries
	measuring *semaphore.Weighted // of measuredIndexesMax
}

// New returns a Service. The caller runs Watch, and calls Close after the tasks have stopped.
func New(meta *metadata.Client, own *chains.Set, cfg Config) *Service {
	reader := segment.NewReader(meta.Store, cfg.Cache, cfg.DiskCache)
	return &Service{
		cfg: cfg, meta: meta, tasks: meta.Tasks, chains: own, follows: newFollows(), reader: reader,
		measuring:    semaphore.NewWeighted(measuredIndexesMax),
		prefixMemory: newPrefixMemory(cfg.PrefetchNodeBytes),
		sweep: &sweep{
			reader: reader, tasks: meta.Tasks, aheadMax: cfg.PrefetchNodeBytes, eachMax: cfg.PrefetchBytes, cacheBytes: cfg.CacheBytes,
			link:    link.Of(meta.Store).Down,
			short:   burst{short: true},
			objects: make(map[objectKey]*object), readers: make(map[*prefetcher]struct{}), counts: make(map[cohort]peerCount),
		},
	}
}

// Close ends the requests to the store. It waits for those that still have a caller, as far as ctx allows.
func (s *Service) Close(ctx context.Context) { s.reader.Shutdown(ctx) }

// Peers asks other nodes about the chains and logs that they write. It is nil in the Config of a single
// node.
type Peers interface {
	// Follow opens the feed of a chain at the node that writes it, named by its
	// identity. Messages are what Service.Feed of that node sends, unchanged
	// and in order. The stream ends with an error when the chain is over, the
	// node is gone or ctx ends.
	Follow(ctx context.Context, node string, epoch fragment.Epoch) (FeedStream, error)
	// Tail asks a log's writer, named by its identity, for the linearizable tail: see Service.OwnerTail. The
	// caller has seen the log in the bucket up to known. The request is never forwarded: a node that does not
	// write the log returns an *api.ElsewhereError or ErrMoved.
	Tail(ctx context.Context, node string, log fragment.LogID, known fragment.LSN) (fragment.LSN, error)
	// UploadChain returns once the bucket has all that a chain had accepted at the call. node is its writer's identity.
	UploadChain(ctx context.Context, node string, epoch fragment.Epoch) error
	segment.FeedSubscriber
}

// FeedStream gives the messages of a feed.
type FeedStream interface {
	// Next returns the next message; the bytes are the caller's. Not safe for
	// concurrent use.
	Next() ([]byte, error)
	Close() error
}
