package encryption

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// create stores a new key, and the keys of the entries that its log begins with. Both precede the log, so no
// log has copied entries that an erasure would not know of.
func (k *Keys) create(ctx context.Context, name string, sources []fragment.KeyID) (keys.ID, error) {
	id, err := k.Store.Create(ctx, name)
	copies, records := k.Store.(keys.Copies)
	if err != nil || !records || len(sources) == 0 {
		return id, err
	}
	var distinct []keys.ID
	for _, source := range sources {
		if !slices.Contains(distinct, keys.ID(source)) {
			distinct = append(distinct, keys.ID(source))
		}
	}
	return id, copies.RecordCopy(ctx, id, distinct)
}

// forkedKeys returns the keys of the entries that a command's forks share. A fork stores these entries under its
// own key once it is cleaned, or has a snapshot.
func (k *Keys) forkedKeys(c *fsmpb.Command) (all []fragment.KeyID) {
	points := c.GetForkTopic().GetPartitions()
	if fork := c.GetForkLog(); fork != nil {
		points = []*fsmpb.ForkLog{fork}
	}
	k.Meta.View(func(s *fsm.State) {
		for _, point := range points {
			if source, ok := s.Log(fragment.LogID(point.GetSource())); ok && point.GetAt() > 1 {
				all = append(all, source.Keys()...)
			}
		}
	})
	return all
}

// logOtherKeys tells the operator what an erasure has left, because the calls that erase return only an error.
func (k *Keys) logOtherKeys(ctx context.Context, id keys.ID) {
	copies, records := k.Store.(keys.Copies)
	if !records {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	others, err := copies.OtherKeys(ctx, id)
	var ids []string
	for _, other := range others {
		ids = append(ids, other.ID.String())
	}
	if len(ids) > 0 {
		k.Meta.Logger.Warn("a key is destroyed, but other keys may still read its entries", "key", id.String(), "other_keys", ids)
	}
	if err != nil {
		k.Meta.Logger.Warn("a key is destroyed, but it is unknown which other keys read its entries", "key", id.String(), "err", err)
	}
}
