package preview

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// purgedMax bounds the items of the trash that an answer names.
const purgedMax = 100

// addKeeping says how long the trash would keep the logs for the caller, and which items would make room for them.
func (s *Service) addKeeping(ctx context.Context, answer *logv1.PreviewChangeResponse, t target) {
	caller := auth.From(ctx)
	s.Meta.View(func(m *fsm.State) {
		if m.TrashWouldKeep(caller.Creator(), len(t.logs)) {
			answer.UndoMicros = uint64(m.TrashWindow())
		}
		for _, item := range m.TrashWouldEvict(caller.Creator(), len(t.logs)) {
			addPurged(answer, caller, item, false)
		}
	})
	if answer.UndoMicros != 0 && s.DiskFull() { // the collector purges the trash to make room
		answer.UndoMicros = 0
		answer.DiskFull = true
	}
}

// addErasure says which items of the trash would go with the key of the logs, and which entries would stay readable.
func (s *Service) addErasure(ctx context.Context, answer *logv1.PreviewChangeResponse, t target) {
	caller := auth.From(ctx)
	key := t.logs[0].Config.Key // all partitions have the same
	s.Meta.View(func(m *fsm.State) {
		// The logs are in the trash from their deletion until the key goes, so they need room too.
		evicted := make(map[fragment.LogID]bool)
		for _, item := range m.TrashWouldEvict(caller.Creator(), len(t.logs)) {
			evicted[item.ID] = true
		}
		for item := range m.Trash() {
			if needsKey := slices.Contains(item.Keys(), key); needsKey || evicted[item.ID] {
				addPurged(answer, caller, item, needsKey)
			}
		}
	})
	for _, l := range t.logs {
		answer.UnerasedBeforeLsn = max(answer.UnerasedBeforeLsn, uint64(unerasedBefore(l)))
	}
}

// addPurged names an item, or only counts it.
func addPurged(answer *logv1.PreviewChangeResponse, caller *auth.Call, item *fsm.TrashItem, needsKey bool) {
	if len(answer.Purged) == purgedMax || !caller.Sees(item.Name()) {
		answer.MorePurged++
		return
	}
	answer.Purged = append(answer.Purged, &logv1.PurgedItem{Id: uint64(item.ID), Name: item.Name(), NeedsKey: needsKey})
}

// unerasedBefore returns the end of the entries that a log got from another, and that its key does not protect; 0 if there are none.
func unerasedBefore(l *fsm.Log) (end fragment.LSN) {
	if l.Fork == nil || l.Fork.At == 1 {
		return 0
	}
	if !tookOverKey(l) {
		return l.Fork.At
	}
	for _, x := range l.Fork.Shared {
		if x.Key != l.Config.Key {
			end = x.End
		}
	}
	if l.Base != nil && l.Base.Key != l.Config.Key {
		end = max(end, l.Base.To)
	}
	return end
}

// tookOverKey reports whether a fork has the key of its source. Only a deleted log that was restored does.
func tookOverKey(l *fsm.Log) bool {
	if shared := l.Fork.Shared; len(shared) > 0 {
		return shared[len(shared)-1].Key == l.Config.Key
	}
	// The shared entries are trimmed or cleaned, so only the name, or a base that is older than the log, can tell.
	inheritedBase := l.Base != nil && l.Base.Time < l.Created
	if inheritedBase {
		return l.Base.Key == l.Config.Key
	}
	return l.Fork.Ancestors[0].Name == l.Name
}
