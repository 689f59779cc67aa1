package preview

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/importing"
)

// keySearchMax bounds the search in the key store, which gets at most half of a call's time.
const keySearchMax = 5 * time.Second

// otherKeys returns the keys that may still read the logs' entries after their erasure, and why there may be more.
func (s *Service) otherKeys(ctx context.Context, t target) (_ []*logv1.OtherKey, unknown string) {
	copies, records := s.Keys().(keys.Copies)
	if !records {
		return nil, "the key store has no record of restores and forks"
	}
	patience := keySearchMax
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	others, err := s.searchKeys(ctx, copies, t)
	if err == nil {
		err = checkImportRecorded(ctx, copies, t.logs[0])
	}
	if err != nil {
		unknown = err.Error()
	}
	return s.describeKeys(auth.From(ctx), others, t.logs[0].Config.Key), unknown
}

// searchKeys adds what the metadata show to the key store's records, which lack the copies that earlier releases made.
func (s *Service) searchKeys(ctx context.Context, copies keys.Copies, t target) ([]keys.Other, error) {
	own := make(map[fragment.LogID]bool)
	var known []keys.ID
	for _, l := range t.logs {
		own[l.ID] = true
		for _, id := range l.Keys() {
			known = append(known, keys.ID(id))
		}
	}
	isOwn := func(a fragment.Ancestor) bool { return own[a.Log] }
	restores := make(map[keys.ID]bool)
	fsm.ScanLogs(s.Meta.View, "", func(_ *fsm.State, l *fsm.Log) bool {
		switch id := keys.ID(l.Config.Key); {
		case id.IsZero():
		case l.Fork != nil && l.Fork.At > 1 && slices.ContainsFunc(l.Fork.Ancestors, isOwn):
			known = append(known, id)
		case mayBeRestoreOf(l, t.logs[0]):
			restores[id] = true
		}
		return true
	})
	for id := range restores {
		sources, err := copies.Sources(ctx, id)
		if err != nil {
			return nil, err
		}
		if len(sources) == 0 { // otherwise the records tell which log of that name it was
			known = append(known, id)
		}
	}
	return copies.OtherKeys(ctx, keys.ID(t.logs[0].Config.Key), known...)
}

func mayBeRestoreOf(l, original *fsm.Log) bool {
	if l.Import == nil || l.Created <= original.Created {
		return false
	}
	rest, isRestore := strings.CutPrefix(l.Import.Source, importing.RestorePrefix)
	name, _, _ := strings.Cut(rest, " ")
	restored, _ := fsm.SplitPartition(name)
	topic, _ := fsm.SplitPartition(original.Name)
	return isRestore && restored == topic
}

// checkImportRecorded returns an error if a log was imported, and nothing says which keys its entries had.
func checkImportRecorded(ctx context.Context, copies keys.Copies, l *fsm.Log) error {
	if l.Import == nil || l.Import.Source == "" {
		return nil
	}
	sources, err := copies.Sources(ctx, keys.ID(l.Config.Key))
	if err != nil || len(sources) > 0 {
		return err
	}
	return fmt.Errorf("the entries were imported from %q, where they have another key or none; wpd key status --all lists the keys by their logs", l.Import.Source)
}

// describeKeys says which logs will need the keys after the erasure, as far as the caller may know.
func (s *Service) describeKeys(caller *auth.Call, others []keys.Other, erased fragment.KeyID) (all []*logv1.OtherKey) {
	byID := make(map[fragment.KeyID]*logv1.OtherKey)
	for _, other := range others {
		key := &logv1.OtherKey{Id: other.ID.String(), Foreign: other.Foreign}
		if caller.Sees(other.Log) {
			key.CreatedFor = other.Log
		}
		byID[fragment.KeyID(other.ID)] = key
		all = append(all, key)
	}
	s.Meta.View(func(m *fsm.State) {
		for id, key := range byID {
			byName := func(a, b *fsm.Log) int { return strings.Compare(a.Name, b.Name) }
			for _, l := range slices.SortedFunc(fsm.LogsWithKey(m, id), byName) {
				if l.Config.Key != erased && !fsm.Internal(l.Name) {
					addUser(key, caller, l)
				}
			}
		}
	})
	return all
}

// addUser prefers the log whose own key it is to that log's forks.
func addUser(key *logv1.OtherKey, caller *auth.Call, l *fsm.Log) {
	key.InUse = true
	name, _ := fsm.SplitPartition(l.Name)
	preferred := key.UsedBy == "" || l.Config.Key.String() == key.Id
	if preferred && caller.Sees(name) {
		key.UsedBy = name
	}
}
