package wal

import (
	"cmp"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// Settings tune writing and reading. Zero fields mean their defaults.
type Settings struct {
	// EncryptByDefault encrypts every log and topic that is created through this node.
	EncryptByDefault bool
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
}

// WithDefaults returns the settings with their zero fields set to their defaults.
func (c Settings) WithDefaults() Settings {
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
	return c
}
