package wal

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/trash"
)

// trashPageMax keeps a page of items within one message.
const trashPageMax = 500

// Trash implements logservice.Trash. It fills the trash as logs are deleted, trimmed and configured, and lists, restores
// and purges its items. Package fsm has the items and their limits. Safe for concurrent use.
type Trash struct {
	logs *Service
	meta *metadata.Client
	node trash.Node // may be zero; set before the first call
	gaps *trash.GapWatch

	mu sync.Mutex
	// ends has the state at each logEnd of a running restore. A living log may be further on by the
	// time that the restored one is attached.
	ends map[logEnd]fragment.LogState
}

func newTrash(s *Service) *Trash { return &Trash{logs: s, meta: s.meta, gaps: trash.NewGapWatch()} }

// Trash returns the calls on the trash.
func (s *Service) Trash() *Trash { return s.trash }

// SetTrashNode gives the trash what it needs from the rest of the node. Call it before the first other call.
func (s *Service) SetTrashNode(n trash.Node) { s.trash.node = n }

func nowMicros() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

func durationOf(m fragment.Micros) time.Duration { return time.Duration(m) * time.Microsecond }

// TrashWindow implements logservice.Trash.
func (s *Trash) TrashWindow(ctx context.Context) (window time.Duration, _ error) {
	s.meta.CatchUp(ctx)
	s.meta.View(func(m *fsm.State) { window = durationOf(m.TrashWindow()) })
	return window, nil
}

// SetTrashWindow implements logservice.Trash.
func (s *Trash) SetTrashWindow(ctx context.Context, window time.Duration) error {
	if err := trash.CheckWindow(window); err != nil {
		return err
	}
	old, err := s.TrashWindow(ctx)
	if err != nil {
		return err
	}
	_, err = s.meta.Propose(ctx, fsm.NewSetTrashWindow(fragment.Micros(window.Microseconds())))
	err = metadata.Refusal(err)
	changelog.TrashWindowSet(ctx, s.meta.Logger, old, window, err)
	return err
}

// ListTrash implements logservice.Trash. It leaves out the items that the caller may not see.
func (s *Trash) ListTrash(ctx context.Context, r logservice.TrashListing) ([]api.TrashItem, error) {
	if r.AllowStale {
		s.meta.CatchUp(ctx)
	} else if err := s.meta.ConfirmListing(ctx); err != nil {
		return nil, err
	}
	return s.page(auth.From(ctx), r.Prefix, r.After), nil
}

func (s *Trash) page(caller *auth.Call, prefix string, after uint64) (page []api.TrashItem) {
	s.meta.View(func(m *fsm.State) {
		for item := range m.Trash() {
			if len(page) == trashPageMax {
				return
			}
			if uint64(item.ID) > after && strings.HasPrefix(item.Name(), prefix) && caller.Sees(item.Name()) {
				page = append(page, s.describe(m, item, caller))
			}
		}
	})
	return page
}

var trashReasons = map[fsm.TrashReason]api.TrashReason{
	fsm.TrashDeleted: api.TrashDeleted, fsm.TrashTrimmed: api.TrashTrimmed,
	fsm.TrashRetention: api.TrashRetention, fsm.TrashCompaction: api.TrashCompaction,
}

func (s *Trash) describe(m *fsm.State, item *fsm.TrashItem, caller *auth.Call) api.TrashItem {
	at := time.UnixMicro(int64(item.Time))
	return api.TrashItem{
		ID: uint64(item.ID), Name: item.Name(), Partitions: len(item.Logs), Reason: trashReasons[item.Reason], By: item.Owner,
		Time: at, Expires: time.UnixMicro(int64(m.TrashExpiry(item))), Config: infoOf(item.Logs[0].Log).Config, RestoredAs: restoredAs(m, item),
		MayRestore: caller.WouldAllow(auth.Read, item.Name()) == nil, MayPurge: caller.WouldAllow(auth.Delete, item.Name()) == nil,
	}
}

// restoredAs returns the name of the log or topic that an unfinished restore has made of an item, if that still exists.
func restoredAs(m *fsm.State, item *fsm.TrashItem) string {
	l, ok := m.Log(item.Restored)
	if !ok {
		return ""
	}
	topic, _ := fsm.SplitPartition(l.Name)
	return topic
}

// named returns the items of a name, the oldest first. Unless id is 0, it returns only that one. Errors: api.ErrNotFound.
func (s *Trash) named(ctx context.Context, name string, id uint64) (items []*fsm.TrashItem, err error) {
	if err := s.meta.Writable(); err != nil {
		return nil, err
	}
	if err := s.meta.Confirm(ctx); err != nil {
		return nil, err
	}
	s.meta.View(func(m *fsm.State) {
		for item := range m.Trash() {
			if item.Name() == name && (id == 0 || id == uint64(item.ID)) {
				items = append(items, item)
			}
		}
		if len(items) == 0 {
			err = missingItem(m, name, id)
		}
	})
	return items, err
}

// notInTrash is api.ErrNotFound without its text, which speaks of a log.
type notInTrash string

func (e notInTrash) Error() string { return string(e) }
func (notInTrash) Unwrap() error   { return api.ErrNotFound }

func missingItem(m *fsm.State, name string, id uint64) error {
	switch {
	case m.TrashWindow() == 0:
		return notInTrash(fmt.Sprintf("the trash has no %.300q, and is off: wpd trash window 24h turns it on for later changes", name))
	case id != 0:
		return notInTrash(fmt.Sprintf("the trash has no item %d of %.300q: wpd trash list shows what it has", id, name))
	}
	return notInTrash(fmt.Sprintf("the trash has no %.300q: it may have expired or been purged; wpd trash list shows what the trash has", name))
}

// PurgeTrash implements logservice.Trash.
func (s *Trash) PurgeTrash(ctx context.Context, name string, id uint64) (int, error) {
	items, err := s.named(ctx, name, id)
	if err != nil {
		return 0, err
	}
	return s.purge(ctx, items, "it was purged")
}

// EmptyTrash implements logservice.Trash.
func (s *Trash) EmptyTrash(ctx context.Context) (int, error) {
	if err := s.meta.Writable(); err != nil {
		return 0, err
	}
	if err := s.meta.Confirm(ctx); err != nil {
		return 0, err
	}
	var items []*fsm.TrashItem
	s.meta.View(func(m *fsm.State) { items = slices.Collect(m.Trash()) })
	return s.purge(ctx, items, "the trash was emptied")
}

func (s *Trash) purge(ctx context.Context, items []*fsm.TrashItem, why string) (int, error) {
	for _, item := range items {
		if err := s.FinishRestore(ctx, item); err != nil {
			return 0, err
		}
	}
	n, err := trash.Purge(ctx, s.meta, s.meta.Logger, items, why, changelog.Caller(ctx)...)
	return n, metadata.Refusal(err)
}

// Gaps implements retention.Trash.
func (s *Trash) Gaps() *trash.GapWatch { return s.gaps }

// TrimExpired implements retention.Trash.
func (s *Trash) TrimExpired(ctx context.Context, x fsm.Expiry) error {
	_, err := s.proposeWith(ctx, fsm.NewTrim(x.Log, x.Before, x.Before), trashOptions{Expired: true})
	return err
}
