package wal

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/reading"
)

// Config gives a Service its settings, and the parts of the node that it uses.
type Config struct {
	Settings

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

	// Admit is called for every batch and must not block. It returns an error of wal/api to refuse the batch. If Admit is
	// nil, all batches are admitted.
	Admit func() error
	// Budget limits the creates of fragments that are not full; nil: none. A node makes it from
	// its RequestBudget.
	Budget *requestbudget.Budget
	// DiskCache keeps what readers fetched from Store, below the cache in memory;
	// nil: none.
	DiskCache segment.DiskCache
	// Jobs lets wpd's own tests hold and step the periodic jobs. Leave it nil.
	Jobs *jobs.Set

	Logger     *slog.Logger          // nil: silent
	Registerer prometheus.Registerer // nil: metrics are not exported
}

func (c *Config) validate() error {
	if c.Store == nil || c.Meta == nil {
		return errors.New("wal: no store, or no metadata")
	}
	c.Settings = c.WithDefaults()
	if c.Keys == nil {
		c.Keys = keys.None
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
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
