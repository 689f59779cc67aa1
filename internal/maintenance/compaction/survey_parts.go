package compaction

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// partFate is the forecast for both copies of an index part. Several roots may share a state part, so it
// is known only when the whole chain has been surveyed.
type partFate struct {
	bytes int
	kept  bool
}

// noteParts records that a root has parts, and whether it still has them after a cycle.
func (c *chainSurvey) noteParts(parts []indexstore.Part, kept bool) {
	for _, p := range parts {
		c.parts[p.ID] = partFate{bytes: p.Size(), kept: kept || c.parts[p.ID].kept}
	}
}

// noteSeal records the parts of the seal's index, which stay. A lost one is reported with its range.
func (c *chainSurvey) noteSeal(ctx context.Context) error {
	x, err := indexstore.Open(ctx, c.Store, c.chain.Seal.Index)
	if errs.Damaged(err) {
		return nil
	}
	c.noteParts(x.Root.Parts(), true)
	return err
}

// noteRoots records the parts of a run's indexes. After a cycle, only the chain's last cut has state parts.
func (c *chainSurvey) noteRoots(roots []*indexstore.Root, rewritten bool) {
	for _, root := range roots {
		c.noteParts(root.Rows, !rewritten)
		c.noteParts(root.States, root.To == c.cuts[len(c.cuts)-1].To)
	}
}

// unnamed returns the objects whose compaction frees an index or a part. It reports false for a part of a
// named index, for one that a compaction wrote, and for any other key.
func (c *chainSurvey) unnamed(key string) (from, to uint64, ok bool) {
	if _, id, isPart := checked.ParsePartKey(key); isPart {
		_, named := c.parts[id]
		return id.To - 1, id.To, !named && id.Job.IsZero() && id.To > 0
	}
	_, from, to, _, err := fragment.ParseIndexKey(key)
	return from, to, err == nil
}

// visitParts reports the parts of the indexes that the metadata name.
func (c *chainSurvey) visitParts() error {
	for id, p := range c.parts {
		fate := Replaced
		if p.kept {
			fate = Kept
		}
		for _, key := range id.Keys(c.id.Epoch) {
			if err := c.Visit(Forecast{Key: key, Fate: fate, Bytes: uint64(p.bytes)}); err != nil {
				return err
			}
		}
	}
	return nil
}
