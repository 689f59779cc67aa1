package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/wpd-io/wpd"
)

// Pebble's keys. Those of users lie between dataStart and dataEnd.
var (
	dataStart = []byte("k")
	dataEnd   = []byte("l")
	nextKey   = []byte("next")   // the first LSN that is not applied; missing during a restore
	originKey = []byte("origin") // which log the LSNs belong to
)

func dataKey(key []byte) []byte { return append(bytes.Clone(dataStart), key...) }

// command is an entry of the log. Its condition is tested when it is applied, so writes to the same
// key need not wait for each other, and every server gets the same result.
type command struct {
	ID       string `json:"id"` // finds the request that waits for the result
	Key      []byte `json:"key"`
	Value    []byte `json:"value,omitzero"`
	Delete   bool   `json:"delete,omitzero"`
	IfValue  []byte `json:"if_value,omitzero"` // nil: no such condition
	IfAbsent bool   `json:"if_absent,omitzero"`
}

// store is the result of the log's entries up to some LSN. Only follow changes it.
//
// Pebble's own log is off, so a crash loses the newest batches, but never an earlier one without all later ones.
// Each batch also stores its position in the log, so follow always knows where to go on.
type store struct {
	db      *pebble.DB
	waiting sync.Map // from a command's ID to a chan bool for whether its condition held

	mu      sync.Mutex
	changed chan struct{} // closed and replaced after each batch
	checked bool          // a batch was committed, so the directory is known to belong to the log
}

func openStore(dir string) (*store, error) {
	db, err := pebble.Open(dir, &pebble.Options{DisableWAL: true})
	return &store{db: db, changed: make(chan struct{})}, err
}

func (s *store) close() error { return errors.Join(s.db.Flush(), s.db.Close()) }

// follow applies the log's entries in order until ctx ends. A reader returns only durable entries, so the store is
// never ahead of the log. caughtUp is called once the store has all writes that were acknowledged before the call.
func (s *store) follow(ctx context.Context, log *wpd.Log, caughtUp func(next wpd.LSN)) error {
	next, err := s.resume(ctx, log)
	if err != nil {
		return err
	}
	r, err := log.Reader(ctx, wpd.From(next),
		wpd.Restore(s.restore), wpd.Follow(), wpd.Linearizable(), wpd.OnCaughtUp(caughtUp))
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		entries, err := r.NextBatch(ctx)
		if errors.Is(err, wpd.ErrUnavailable) {
			slog.Warn("the log cannot be read for now", "err", err)
			time.Sleep(time.Second)
			continue
		}
		if err != nil {
			return err
		}
		if err := s.apply(entries, r.Position(), r.Origin()); err != nil {
			return err
		}
	}
}

// resume returns the LSN to read on from. It refuses a directory that belongs to another log.
func (s *store) resume(ctx context.Context, log *wpd.Log) (wpd.LSN, error) {
	next, err := readNext(s.db)
	if err != nil {
		return 0, err
	}
	stored, _, err := get(s.db, originKey)
	if err != nil {
		return 0, err
	}
	origin, err := log.CheckOrigin(ctx, string(stored), next)
	if err != nil {
		return 0, fmt.Errorf("check the directory: %w", err)
	}
	b := s.db.NewBatch()
	err = b.Set(originKey, []byte(origin), nil)
	if next == 0 { // the directory is new, or has a part of a snapshot
		next = 1
		err = errors.Join(err, b.DeleteRange(dataStart, dataEnd, nil))
	}
	if err != nil {
		return 0, err
	}
	return next, s.commit(b, next)
}

// apply executes entries in one batch, and then answers the requests that wait for them.
func (s *store) apply(entries []wpd.Entry, next wpd.LSN, origin string) error {
	b := s.db.NewIndexedBatch()
	if err := b.Set(originKey, []byte(origin), nil); err != nil {
		return err
	}
	results := make(map[string]bool, len(entries))
	for _, e := range entries {
		var c command
		err := json.Unmarshal(e.Data, &c)
		if err == nil {
			results[c.ID], err = c.execute(b)
		}
		if err != nil {
			return fmt.Errorf("apply LSN %d: %w", e.LSN, err)
		}
	}
	if err := s.commit(b, next); err != nil {
		return err
	}
	for id, held := range results {
		if result, ok := s.waiting.LoadAndDelete(id); ok {
			result.(chan bool) <- held
		}
	}
	return nil
}

// execute adds the command's change to b, and reports whether its condition held.
func (c command) execute(b *pebble.Batch) (bool, error) {
	key := dataKey(c.Key)
	if c.IfAbsent || c.IfValue != nil {
		old, found, err := get(b, key)
		present := c.IfAbsent && found
		differs := c.IfValue != nil && (!found || !bytes.Equal(old, c.IfValue))
		if err != nil || present || differs {
			return false, err
		}
	}
	if c.Delete {
		return true, b.Delete(key, nil)
	}
	return true, b.Set(key, c.Value, nil)
}

// commit writes b together with the position that it brings the store to, and frees it.
func (s *store) commit(b *pebble.Batch, next wpd.LSN) error {
	err := b.Set(nextKey, binary.BigEndian.AppendUint64(nil, uint64(next)), nil)
	if err == nil {
		err = b.Commit(pebble.NoSync)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checked = true
	close(s.changed)
	s.changed = make(chan struct{})
	return errors.Join(err, b.Close())
}

// view is the store at one position. It does not change.
type view struct {
	*pebble.Snapshot
	next wpd.LSN
}

// view waits until the store has applied the entry at an LSN. The caller must close the result.
func (s *store) view(ctx context.Context, atLeast wpd.LSN) (view, error) {
	for {
		s.mu.Lock()
		changed, checked := s.changed, s.checked
		s.mu.Unlock()
		snapshot := s.db.NewSnapshot()
		next, err := readNext(snapshot)
		if checked && next > atLeast {
			return view{snapshot, next}, nil
		}
		if err := errors.Join(err, snapshot.Close()); err != nil {
			return view{}, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return view{}, ctx.Err()
		}
	}
}

// pair is a record of a snapshot.
type pair struct{ Key, Value []byte }

// writeTo writes a snapshot.
func (v view) writeTo(w io.Writer) error {
	it, err := v.NewIter(&pebble.IterOptions{LowerBound: dataStart, UpperBound: dataEnd})
	if err != nil {
		return err
	}
	encoder := gob.NewEncoder(w)
	for it.First(); it.Valid() && err == nil; it.Next() {
		p := pair{Key: it.Key()}
		if p.Value, err = it.ValueAndErr(); err == nil {
			err = encoder.Encode(p)
		}
	}
	return errors.Join(err, it.Close())
}

// restore replaces the store's data by a snapshot. The store has no position until that is complete, so neither
// a read nor a restart uses a part of it.
func (s *store) restore(snapshot *wpd.Snapshot) error {
	if err := s.db.Delete(nextKey, pebble.NoSync); err != nil {
		return err
	}
	if err := s.db.DeleteRange(dataStart, dataEnd, pebble.NoSync); err != nil {
		return err
	}
	decoder := gob.NewDecoder(snapshot)
	for {
		var p pair
		err := decoder.Decode(&p)
		if err == io.EOF { // the snapshot's checksum is verified by now
			slog.Info("restored a snapshot", "next", snapshot.Info().Next)
			return s.commit(s.db.NewBatch(), snapshot.Info().Next)
		}
		if err == nil {
			err = s.db.Set(p.Key, p.Value, pebble.NoSync)
		}
		if err != nil {
			return err
		}
	}
}

// readNext returns 0 if the store has no position.
func readNext(r pebble.Reader) (wpd.LSN, error) {
	value, found, err := get(r, nextKey)
	if !found {
		return 0, err
	}
	return wpd.LSN(binary.BigEndian.Uint64(value)), err
}

func get(r pebble.Reader, key []byte) (value []byte, found bool, _ error) {
	value, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	value = bytes.Clone(value)
	return value, true, closer.Close()
}
