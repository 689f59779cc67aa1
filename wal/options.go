package wal

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/admission/requestbudget"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/storage/journal"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/reading"
)

// Config configures a Service. Zero fields mean their defaults.
type Config struct {
	Store    segment.Store
	Meta     metadata.Source
	Identity metadata.Identity
	Peers    reading.Peers // nil: this node is alone
	// Journals gives access to the journals of this node and its peers. If it is nil, every log is acknowledged from the
	// bucket. With ReadOnly, only its Newest is used.
	Journals *journal.Cluster
	// Stateless says that this node alone changes the metadata, and has no disk. Without journal buckets
	// it refuses logs with api.DurabilityJournal.
	Stateless bool
	// ReadOnly opens no chain, and polls those of the writer in the bucket. Every call that would write returns
	// api.ErrReadOnly.
	ReadOnly bool

	// ScrubStore is a view of Store whose requests yield to those of clients; nil: the scrub uses Store.
	ScrubStore segment.Store

	// Keys holds the keys of encrypted logs; nil: this node has no key store.
	Keys keys.Store
	// EncryptByDefault encrypts every log and topic that is created through this node.
	EncryptByDefault bool

	// Admit is called for every batch and must not block. It returns an error of wal/api to refuse the batch. If Admit is
	// nil, all batches are admitted.
	Admit func() error
	// SpareBytes is memory that the defaults of Window, BufferBytes, PrefetchBytes and PrefetchNodeBytes may grow by:
	// half for writing, and half for reading. A node derives it from its MemoryLimit.
	SpareBytes int64
	// Window (W) is how many fragments may be in flight, 1 to 64. A larger window helps on a store with high latency:
	// throughput is W × FragmentBytes ÷ latency. The default is 12, or more with SpareBytes. Only 8 fragments of a
	// default window may be partly filled.
	Window uint32
	// FragmentBytes is the size at which a fragment is full, 64 KiB to 8 MiB;
	// default 8 MiB.
	FragmentBytes int
	// FlushInterval trades latency for fewer requests: a fragment that is not full is flushed only when this much time has
	// passed since the last flush. Default 0: no minimum interval.
	FlushInterval time.Duration
	// Budget limits the creates of fragments that are not full; nil: none. A node makes it from
	// its RequestBudget.
	Budget *requestbudget.Budget
	// UploadInterval is FlushInterval for entries that were acknowledged from journals:
	// their upload starts within this time. Default 1 s.
	UploadInterval time.Duration
	// BufferBytes bounds the bytes that are accepted but not durable, over all chains. Beyond it, appends wait. Default
	// Window × FragmentBytes, 4 fragments more if Window is set, and at least 24 MiB. Journal chains have a second
	// buffer of the size that this one has without SpareBytes, at most 256 MiB.
	BufferBytes int64
	// OnJournalBuffer, if set, is called once with the size of the journal chains' buffer,
	// when the first of them is opened. A program that limits its memory raises the limit then.
	OnJournalBuffer func(bytes int64)
	// ChainsMax bounds the number of dedicated chains. Each may have Window fragments in flight. Default 64, at least 1.
	ChainsMax int
	// ChainIdle is how long a dedicated log keeps its chain without an append. The next append opens a new one. Default 1
	// h.
	ChainIdle time.Duration
	// CacheBytes bounds the cache of fragments; default 96 MiB, negative: no
	// cache.
	CacheBytes int64
	// DiskCache keeps what readers fetched from Store, below the cache in memory;
	// nil: none.
	DiskCache segment.DiskCache
	// PrefetchBytes bounds what one reader has fetched ahead; default 64 MiB, or more with SpareBytes.
	PrefetchBytes int64
	// PrefetchNodeBytes bounds the prefetched bytes of all readers of the node. A single reader may use four fifths of it,
	// and several get equal shares. Beyond it, a reader fetches only what it needs next. Default as for PrefetchBytes.
	PrefetchNodeBytes int64
	// CutBytes, CutAge and CutFragments say when a segment is cut; default
	// 1 GiB, 10 minutes, 4,096 fragments.
	CutBytes     int64
	CutAge       time.Duration
	CutFragments uint64
	// NamedProducersMax bounds the named producers of one log, which stay until they are
	// deleted or expire; default 1,024. AnonymousProducersMax bounds the others,
	// which are dropped after 10 idle minutes; default 4,096.
	NamedProducersMax     int
	AnonymousProducersMax int
	// ScrubBytesPerSec is the rate at which the node reads the bucket, one object at a time, to find damage before a reader
	// does. A request counts as at least 256 KiB. Default 8 MiB/s, at which 1 TB takes a day and a half. A negative value
	// turns the scrub off.
	ScrubBytesPerSec int64
	// ScrubInterval is the minimum time between the starts of two passes over the bucket; default 24 h. The first pass
	// starts after this interval or after 10 minutes, whichever is shorter.
	ScrubInterval time.Duration
	// Jobs lets wpd's own tests hold and step the periodic jobs. Leave it nil.
	Jobs *jobs.Set

	Logger     *slog.Logger          // nil: silent
	Registerer prometheus.Registerer // nil: metrics are not exported
}

// WithDefaults returns the configuration with its zero fields set to their defaults.
func (c Config) WithDefaults() Config {
	c.FragmentBytes = cmp.Or(c.FragmentBytes, fragment.FragmentBytes)
	c.BufferBytes = cmp.Or(c.BufferBytes, c.defaultBufferBytes()) // it depends on whether Window is set
	c.Window = cmp.Or(c.Window, c.defaultWindow())
	c.UploadInterval = cmp.Or(c.UploadInterval, time.Second)
	c.ChainsMax = cmp.Or(c.ChainsMax, 64)
	c.ChainIdle = cmp.Or(c.ChainIdle, time.Hour)
	c.CacheBytes = cmp.Or(c.CacheBytes, 96<<20)
	c.PrefetchBytes = cmp.Or(c.PrefetchBytes, c.defaultPrefetchBytes())
	c.PrefetchNodeBytes = cmp.Or(c.PrefetchNodeBytes, c.defaultPrefetchBytes())
	c.CutBytes = cmp.Or(c.CutBytes, 1<<30)
	c.CutAge = cmp.Or(c.CutAge, 10*time.Minute)
	c.CutFragments = cmp.Or(c.CutFragments, 4096)
	c.NamedProducersMax = cmp.Or(c.NamedProducersMax, 1024)
	c.AnonymousProducersMax = cmp.Or(c.AnonymousProducersMax, 4096)
	c.ScrubBytesPerSec = cmp.Or(c.ScrubBytesPerSec, 8<<20)
	c.ScrubInterval = cmp.Or(c.ScrubInterval, 24*time.Hour)
	if c.Keys == nil {
		c.Keys = keys.None
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c *Config) validate() error {
	if c.Store == nil || c.Meta == nil {
		return errors.New("wal: no store, or no metadata")
	}
	*c = c.WithDefaults()
	if c.ReadOnly {
		c.ScrubBytesPerSec = -1 // the writer scrubs
	}
	switch {
	case c.Window > windowMax:
		return fmt.Errorf("wal: window %d, want 1 to 64", c.Window)
	case c.FragmentBytes < 64<<10 || c.FragmentBytes > fragment.FragmentBytes:
		return fmt.Errorf("wal: fragment size of %d bytes, want %d to %d", c.FragmentBytes, 64<<10, fragment.FragmentBytes)
	case c.FlushInterval < 0 || c.UploadInterval < 0 || c.SpareBytes < 0 || c.BufferBytes < 0 || c.CutBytes < 0 || c.CutAge < 0 || c.ChainsMax < 0 || c.ChainIdle < 0 || c.PrefetchBytes < 0 || c.PrefetchNodeBytes < 0 || c.NamedProducersMax < 0 || c.AnonymousProducersMax < 0 || c.ScrubInterval < 0:
		return errors.New("wal: a size, a count or a time is negative")
	}
	return nil
}

// hasJournalBuckets reports whether buckets keep the journals of the node's chains.
func (c *Config) hasJournalBuckets() bool { return c.Journals != nil && c.Journals.Buckets != nil }

// refusesJournals reports whether the node has no place for journals.
func (c *Config) refusesJournals() bool { return c.Stateless && !c.hasJournalBuckets() }
