package segment

import (
	"context"
	"log/slog"
	"math"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
)

// Chain identifies a chain and its writer.
type Chain struct {
	Cluster     fragment.ClusterID
	Incarnation uint64
	Epoch       fragment.Epoch
	Node        string // identity of its writer
	Boot        uint64
	Nonce       fragment.Nonce // of the boot
	Window      uint64         // W: how many creates may be in flight; 0 counts as 1
}

// Options set up a Writer. The zero value of each field means its default.
type Options struct {
	// FragmentBytes is the size at which a fragment is full; default 8 MiB,
	// at most that.
	FragmentBytes int
	// FlushInterval, if not 0, flushes at most once per interval (and whenever a fragment is full), which saves request
	// cost at the price of latency. 0 sets no minimum interval.
	FlushInterval time.Duration
	// PartialMax bounds the fragments in the window that are not full. A wide window then serves large loads, and
	// does not add creates to small ones while the store is slow. 0: the whole window.
	PartialMax int
	// Budget delays fragments that are neither full nor flushed. With a Journal it only
	// counts them. nil: none.
	Budget *requestbudget.Budget
	// Room bounds the bytes that are not durable yet, over all writers that share it. It must be large enough for any
	// batch. If it is nil, this writer gets its own, of (Window + 4) × FragmentBytes and at least 24 MiB.
	Room *semaphore.Weighted
	// Backlog admits batches before they get Room, and may be shared likewise. It counts those that are reserved, and
	// those of closed fragments whose creates have not ended. A limit near what the link carries therefore keeps a
	// bulk writer's backlog out of the chain, where other logs would wait behind it. nil: no limit.
	Backlog *fairqueue.Queue
	// Lease reports whether this writer may start a fragment. While it returns false, new batches wait and creates in
	// flight continue. When it becomes true again, the owner must call Wake. It must not block or call the Writer. nil
	// means always true.
	Lease func() bool
	// Journal, if not nil, is called once to start the chain's Journal. The journal calls committed when the records up
	// to a number are committed. Batches are acknowledged then, and FlushInterval paces their upload. Room must be at
	// most 256 MiB, so that it holds fewer entries than a sealer skips for lost journals.
	Journal func(committed func(record uint64)) Journal
	// JournalCopies is recorded in the opening, for a recovery whose metadata lack the chain. It must be 0 without a
	// Journal.
	JournalCopies int
	// JournalBuckets are recorded with it, if the journals are in buckets.
	JournalBuckets []fragment.JournalBucket
	// Level is the cluster's feature level. It is recorded in the opening, for a recovery without metadata.
	Level uint64
	// A segment is cut at the first of these: default 1 GiB, 10 minutes,
	// 4,096 fragments, 262,144 slices (which bounds its index object).
	// Unless CutFragments is larger, 1,024 fragments that took 10 seconds are enough.
	CutBytes     int64
	CutAge       time.Duration
	CutFragments uint64
	CutSlices    int

	// Durable is called for every fragment once it, and all before it, are
	// durable, in order, before its waiters are settled. May be nil.
	Durable func(f *fragment.Frozen)
	// Commit makes a cut part of the metadata. nil: no cuts are made.
	Commit func(ctx context.Context, c fragment.Cut) error
	// Merge replaces the cuts in the metadata that cover c's range exactly with c. It must be idempotent. ErrStale
	// means that compaction has taken some of them. nil: cuts are not merged.
	Merge func(ctx context.Context, c fragment.Cut) error
	// MergeBytes bounds the index of a merged cut, apart from its state parts; default 2 MiB.
	MergeBytes int
	// Applied is the raft index that this node has applied. nil: 0.
	Applied func() uint64
	// Over is called once, from a goroutine of its own, when the chain ends
	// other than by Close. May be nil.
	Over func(err error)

	Cache   *Cache // what was just written goes in here; nil: nowhere
	Logger  *slog.Logger
	Metrics *Metrics
}

// valid returns the chain with its defaults filled in.
func (c Chain) valid() Chain {
	c.Window = max(c.Window, 1)
	return c
}

func (o Options) withDefaults(c Chain) Options {
	def := func(have, want int64) int64 {
		if have <= 0 {
			return want
		}
		return have
	}
	o.FragmentBytes = min(int(def(int64(o.FragmentBytes), fragment.FragmentBytes)), fragment.FragmentBytes)
	o.CutBytes = def(o.CutBytes, 1<<30)
	o.CutAge = time.Duration(def(int64(o.CutAge), int64(10*time.Minute)))
	o.CutFragments = uint64(def(int64(o.CutFragments), cutFragmentsDefault))
	o.CutSlices = int(def(int64(o.CutSlices), 1<<18))
	o.MergeBytes = int(def(int64(o.MergeBytes), mergeBytesDefault))
	if o.Room == nil {
		o.Room = semaphore.NewWeighted(max(int64(c.Window+4)*int64(o.FragmentBytes), 3*fragment.FragmentBytes))
	}
	if o.Backlog == nil {
		o.Backlog = fairqueue.New(math.MaxInt64)
	}
	if o.Lease == nil {
		o.Lease = func() bool { return true }
	}
	if o.Applied == nil {
		o.Applied = func() uint64 { return 0 }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Metrics == nil {
		o.Metrics = NewMetrics(nil)
	}
	return o
}
