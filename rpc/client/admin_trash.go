package client

import (
	"context"
	"iter"
	"time"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// TrashWindow returns how long the trash keeps an item. 0 means that it is off.
func (a *Admin) TrashWindow(ctx context.Context) (time.Duration, error) {
	s := &Service{pool: poolOf(a.pool)}
	return s.TrashWindow(ctx)
}

// Trash lists the items of the trash whose names start with prefix, the oldest first. It ends after an error.
func (a *Admin) Trash(ctx context.Context, prefix string) iter.Seq2[api.TrashItem, error] {
	s := &Service{pool: poolOf(a.pool)}
	return func(yield func(api.TrashItem, error) bool) {
		for after := uint64(0); ; {
			page, err := s.ListTrash(ctx, logservice.TrashListing{Prefix: prefix, After: after})
			if err != nil {
				yield(api.TrashItem{}, err)
			}
			if err != nil || len(page) == 0 {
				return
			}
			for _, item := range page {
				if !yield(item, nil) {
					return
				}
			}
			after = page[len(page)-1].ID
		}
	}
}
