package wal

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/scrub"
)

// Scrub returns the status of this node's scrub.
func (s *Service) Scrub() scrub.Status { return s.scrub.Status() }

func newScrubber(s *Service) *scrub.Scrubber {
	id := s.meta.Self
	store := s.cfg.ScrubStore
	if store == nil {
		store = s.cfg.Store
	}
	return scrub.New(scrub.Config{
		Store: store, Meta: s.cfg.Meta, Logger: s.cfg.Logger,
		Cluster: id.Cluster, Node: id.Node, Boot: id.Boot, Stateless: s.cfg.Stateless,
		BytesPerSec: s.cfg.ScrubBytesPerSec, Interval: s.cfg.ScrubInterval,
		Chain: func(c *fsm.Chain) segment.Chain { return chainmeta.Chain(id.Cluster, c) },
		Written: func(e fragment.Epoch) uint64 {
			c := s.chains.Get(e)
			if c == nil {
				return 0
			}
			return c.Writer.Durable() + 1
		},
	})
}
