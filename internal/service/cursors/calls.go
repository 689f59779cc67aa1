package cursors

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
)

// The node that a client calls checks positions against the log, and adds the lag. The node that
// writes the shard needs no access to the log, and trusts a forwarded call.

const (
	nameBytesMax = 128
	// perLogMax keeps one log from using up its shard.
	perLogMax = 10_000
	// perShardMax keeps a snapshot within one entry, whatever the names.
	perShardMax = 40_000
)

var namePattern = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]*$`)

func checkName(name string) error {
	if len(name) > nameBytesMax || !namePattern.MatchString(name) {
		return fmt.Errorf("%w: cursor name %.150q; want 1 to %d characters of A-Z a-z 0-9 . _ -, without a dot at the start", api.ErrInvalid, name, nameBytesMax)
	}
	return nil
}

func notFound(name string) error { return fmt.Errorf("cursor %q: %w", name, api.ErrNotFound) }

func (r record) public() api.Cursor {
	return api.Cursor{Name: r.name, Next: r.next, Epoch: r.epoch, Hold: r.hold, Updated: time.UnixMicro(int64(r.updated))}
}

// onCursor does an operation about one cursor.
func onCursor(ctx context.Context, s *Service, name string, o operation[api.Cursor]) (api.Cursor, error) {
	if err := checkName(name); err != nil {
		return api.Cursor{}, err
	}
	c, err := o.do(ctx, s)
	if err == errNoShard {
		err = notFound(name)
	}
	return c, err
}

// find returns a cursor's record. With create, its next is 0 if it does not exist yet.
func (s *Service) find(t *table, k key, create bool) (record, error) {
	r := t.get(k)
	if r.next == 0 && create && t.count >= perShardMax {
		s.shards.Drop(t)
	}
	switch {
	case s.shards.Deleted(k.log):
		return r, fmt.Errorf("log %d: %w", k.log, api.ErrDeleted)
	case r.next != 0:
	case !create:
		return r, notFound(k.name)
	case len(t.logs[k.log]) >= perLogMax:
		return r, &api.LimitError{What: "cursors of a log", Limit: perLogMax, Value: perLogMax + 1}
	case t.count >= perShardMax:
		return r, &api.LimitError{What: "cursors of the logs whose ids are equal modulo 16", Limit: perShardMax, Value: perShardMax + 1}
	}
	return r, nil
}

// resolve returns the LSN of a position that is about to be stored, or 0 for api.CursorStays.
func (s *Service) resolve(ctx context.Context, log fragment.LogID, p api.CursorStart) (fragment.LSN, error) {
	if p == api.CursorStays || p.From == api.FromLSN && rpc.Forwarded(ctx) {
		return fragment.LSN(p.Value), nil
	}
	if p.From != api.FromLSN && p.From != api.FromLast && p.Value != 0 || p.From != api.FromTime && p.Time != 0 {
		return 0, fmt.Errorf("%w: the position has a value or a time that its kind does not use", api.ErrInvalid)
	}
	if err := s.shards.Confirm(ctx); err != nil {
		return 0, err
	}
	stream, err := s.cfg.Logs.Read(ctx, api.ReadRequest{
		Log: log, From: p.From, Value: p.Value, Time: p.Time, LastOmitsChunks: true, Level: api.Level{Linearizable: true},
	})
	if err != nil {
		return 0, err
	}
	defer stream.Close()
	return stream.Position(), s.shards.Attach(ctx, log)
}

func atLSN(lsn fragment.LSN) api.CursorStart {
	return api.CursorStart{From: api.FromLSN, Value: uint64(lsn)}
}

// OpenCursor implements logservice.Cursors.
func (s *Service) OpenCursor(ctx context.Context, log fragment.LogID, name string, start api.CursorStart) (api.Cursor, error) {
	if err := s.shards.Writable(); err != nil {
		return api.Cursor{}, err
	}
	if !rpc.Forwarded(ctx) { // start may be trimmed, which must not matter to a cursor that exists
		c, err := s.open(ctx, key{log, name}, place{})
		if !errors.Is(err, api.ErrNotFound) || start == api.CursorStays {
			auditReader(ctx, c)
			return c, err
		}
	}
	p, err := s.locate(ctx, log, start)
	if err != nil {
		return api.Cursor{}, err
	}
	c, err := s.open(ctx, key{log, name}, p)
	auditReader(ctx, c)
	return c, err
}

func (s *Service) open(ctx context.Context, k key, start place) (api.Cursor, error) {
	return onCursor(ctx, s, k.name, operation[api.Cursor]{
		log: k.log, creates: start.next != 0, repeatable: true,
		remote: func(ctx context.Context, at logservice.Cursors) (api.Cursor, error) {
			return at.OpenCursor(ctx, k.log, k.name, start.start())
		},
		local: func(ctx context.Context, sh *shard) (api.Cursor, error) {
			return shardlog.Do(ctx, sh, true, func(_ context.Context, t *table) (api.Cursor, error) {
				r, err := s.find(t, k, start.next != 0)
				if err != nil {
					return api.Cursor{}, err
				}
				created := r.next == 0
				if created {
					s.put(&r, start)
				}
				tombstonesFrom := s.beginRead(&r)
				t.epoch++
				r.epoch = t.epoch
				t.change(r)
				c := r.public()
				c.Created = created
				c.TombstonesFrom = tombstonesFrom
				return c, nil
			})
		},
	})
}

// CommitCursor implements logservice.Cursors. It ignores c.Incarnation: the gRPC server has checked that, and a node's own
// client knows only one incarnation.
func (s *Service) CommitCursor(ctx context.Context, c logservice.Commit) (api.Cursor, error) {
	c.Incarnation = 0
	if err := s.shards.Writable(); err != nil {
		return api.Cursor{}, err
	}
	if c.Epoch == 0 || c.Next == 0 {
		return api.Cursor{}, fmt.Errorf("%w: a commit needs the epoch that opening the cursor gave, and an LSN from 1", api.ErrInvalid)
	}
	if !rpc.Forwarded(ctx) {
		tail, _, err := s.cfg.Logs.Tail(ctx, c.Log, logcall.KnownTail())
		if err == nil && c.Next > tail { // this node may lag
			_, err = s.resolve(ctx, c.Log, atLSN(c.Next))
		}
		if err != nil && !errs.Has[*api.TrimmedError](err) {
			return api.Cursor{}, err
		}
	}
	return onCursor(ctx, s, c.Name, operation[api.Cursor]{
		log: c.Log, repeatable: true,
		remote: func(ctx context.Context, at logservice.Cursors) (api.Cursor, error) {
			return at.CommitCursor(ctx, c)
		},
		local: func(ctx context.Context, sh *shard) (api.Cursor, error) {
			return shardlog.Do(ctx, sh, true, func(_ context.Context, t *table) (api.Cursor, error) {
				r, err := s.find(t, key{c.Log, c.Name}, false)
				switch {
				case err != nil:
					return api.Cursor{}, err
				case r.epoch != c.Epoch:
					return api.Cursor{}, &api.FencedError{What: "cursor epoch", Have: c.Epoch, Want: r.epoch}
				case c.Next > r.next:
					r.advance(c.Next)
					t.change(r)
				}
				return r.public(), nil
			})
		},
	})
}

// SetCursor implements logservice.Cursors.
func (s *Service) SetCursor(ctx context.Context, log fragment.LogID, name string, to api.CursorStart, hold *bool) (api.Cursor, error) {
	if err := s.shards.Writable(); err != nil {
		return api.Cursor{}, err
	}
	p, err := s.locate(ctx, log, to)
	if err != nil {
		return api.Cursor{}, err
	}
	next := p.next
	return change{key{log, name}, next, hold}.guarded(ctx, func(ctx context.Context, unlessHolding bool) (api.Cursor, error) {
		return onCursor(ctx, s, name, operation[api.Cursor]{
			log: log, creates: next != 0,
			remote: func(ctx context.Context, at logservice.Cursors) (api.Cursor, error) {
				return at.SetCursor(ctx, log, name, p.start(), hold)
			},
			local: func(ctx context.Context, sh *shard) (api.Cursor, error) {
				return s.replace(ctx, sh, key{log, name}, next != 0, unlessHolding, func(t *table, r *record) {
					if next != 0 {
						t.epoch++
						r.epoch = t.epoch
						s.put(r, p)
					}
					if hold != nil {
						r.hold = *hold
					}
				})
			},
		})
	})
}

// DeleteCursor implements logservice.Cursors.
func (s *Service) DeleteCursor(ctx context.Context, log fragment.LogID, name string) error {
	if err := s.shards.Writable(); err != nil {
		return err
	}
	_, err := change{key: key{log, name}}.guarded(ctx, func(ctx context.Context, unlessHolding bool) (api.Cursor, error) {
		return onCursor(ctx, s, name, operation[api.Cursor]{
			log: log,
			remote: func(ctx context.Context, at logservice.Cursors) (api.Cursor, error) {
				return api.Cursor{}, at.DeleteCursor(ctx, log, name)
			},
			local: func(ctx context.Context, sh *shard) (api.Cursor, error) {
				return s.replace(ctx, sh, key{log, name}, false, unlessHolding, func(_ *table, r *record) { *r = record{key: r.key} })
			},
		})
	})
	if !rpc.Forwarded(ctx) {
		var logName string
		s.cfg.Meta.View(func(m *fsm.State) {
			if l, ok := m.Log(log); ok {
				logName = l.Name
			}
		})
		changelog.CursorDeleted(ctx, s.cfg.Logger, logName, log, name, err)
	}
	return err
}

// replace changes a cursor in any way, and keeps the log's hold in step.
func (s *Service) replace(ctx context.Context, sh *shard, k key, create, unlessHolding bool, edit func(*table, *record)) (api.Cursor, error) {
	holds := false
	c, err := shardlog.Do(ctx, sh, true, func(ctx context.Context, t *table) (api.Cursor, error) {
		r, err := s.find(t, k, create)
		if err != nil {
			return api.Cursor{}, err
		}
		if r.hold && unlessHolding {
			return api.Cursor{}, &api.HeldError{Hold: api.Hold{Name: k.name, From: r.next}}
		}
		held := r.hold
		edit(t, &r)
		if holds = held || r.hold; r.hold {
			if _, err := s.cfg.Logs.SetHold(ctx, k.log, hold{t.Tail(), r.next}.public()); err != nil {
				return api.Cursor{}, err
			}
		}
		t.change(r)
		return r.public(), nil
	})
	if err == nil && holds {
		if err := s.moveHolds(ctx, sh, []fragment.LogID{k.log}); err != nil {
			s.cfg.Logger.Warn("a log keeps more than its cursors need, until the next garbage collection", "log", uint64(k.log), "err", err)
		}
	}
	return c, err
}

// Cursor implements logservice.Cursors.
func (s *Service) Cursor(ctx context.Context, log fragment.LogID, name string) (api.Cursor, error) {
	c, err := onCursor(ctx, s, name, operation[api.Cursor]{
		log: log, repeatable: true,
		remote: func(ctx context.Context, at logservice.Cursors) (api.Cursor, error) { return at.Cursor(ctx, log, name) },
		local: func(ctx context.Context, sh *shard) (api.Cursor, error) {
			return shardlog.Do(ctx, sh, false, func(_ context.Context, t *table) (api.Cursor, error) {
				r, err := s.find(t, key{log, name}, false)
				return r.public(), err
			})
		},
	})
	one := []api.Cursor{c}
	if err == nil {
		err = s.addLag(ctx, log, one)
	}
	return one[0], err
}

// Cursors implements logservice.Cursors.
func (s *Service) Cursors(ctx context.Context, log fragment.LogID, after string, limit int) ([]api.Cursor, error) {
	if limit <= 0 || limit > rpc.PageMax {
		limit = rpc.PageMax
	}
	all, err := operation[[]api.Cursor]{
		log: log, repeatable: true, lists: true,
		remote: func(ctx context.Context, at logservice.Cursors) ([]api.Cursor, error) {
			return at.Cursors(ctx, log, after, limit)
		},
		local: func(ctx context.Context, sh *shard) ([]api.Cursor, error) {
			return shardlog.Do(ctx, sh, false, func(_ context.Context, t *table) (page []api.Cursor, _ error) {
				for _, name := range slices.Sorted(maps.Keys(t.logs[log])) {
					if name > after && len(page) < limit {
						page = append(page, t.logs[log][name].public())
					}
				}
				return page, nil
			})
		},
	}.do(ctx, s)
	switch {
	case err == errNoShard:
		return nil, nil
	case err != nil:
		return nil, err
	}
	return all, s.addLag(ctx, log, all)
}

func (s *Service) addLag(ctx context.Context, log fragment.LogID, all []api.Cursor) error {
	if rpc.Forwarded(ctx) || len(all) == 0 { // the tail may have to wait for a take-over
		return nil
	}
	if err := s.shards.Confirm(ctx); err != nil {
		return err
	}
	tail, _, err := s.cfg.Logs.Tail(ctx, log, api.Level{Linearizable: true})
	first := s.shards.First(log)
	for i, c := range all {
		all[i].Lag, all[i].Trimmed = uint64(tail-min(tail, c.Next)), c.Next < first
	}
	return err
}
