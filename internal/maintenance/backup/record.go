package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
)

// Prefixes of the keys that only a copy has.
const (
	Prefix        = "backup/"
	recordsPrefix = Prefix + "records/"
	// damagedPrefix + key marks an object of which a run has found no intact version.
	damagedPrefix = Prefix + "damaged/"
)

// The versions of a record. A release that knows no history would delete the old runs, so a
// record with one has a version that such a release refuses.
const (
	recordVersion        = 1
	recordVersionHistory = 2
)

// The states of a copy.
const (
	stateCopying   = "copying"   // a run has begun, and may have stored more than Backup covers
	stateComplete  = "complete"  // the last run has committed
	stateRecovered = "recovered" // the bucket is a cluster's own now
)

// record is the state of a copy. Records are numbered, and only the newest counts. Each is
// created under the next number, so of two runs on one copy only the later can commit.
type record struct {
	Version     int       `json:"version"`
	Cluster     string    `json:"cluster"`
	Incarnation uint64    `json:"incarnation"`
	State       string    `json:"state"`
	Backup      *contents `json:"backup,omitempty"`  // nil: no run has committed yet
	History     *history  `json:"history,omitempty"` // nil: the copy keeps only Backup
	// From is set if the bucket is the target of a Transfer.
	From *transferSource `json:"from,omitempty"`
	// Nonce comes just before the checksum, because a store tells its own object from another's by both ends.
	Nonce string `json:"nonce"`

	n       uint64
	lost    *lostRecord // a record after that of Backup; see usableRecord
	rebuilt bool        // see rebuildRecord
}

// contents says what belongs to a committed backup.
type contents struct {
	Index        uint64 `json:"index"` // raft index of its checkpoint
	HighestEpoch uint64 `json:"highest_epoch"`
	// Tails has, for the epoch of each unsealed chain, the first object that does not belong.
	Tails map[uint64]uint64 `json:"tails"`
	Run   *runFacts         `json:"run,omitempty"` // nil if an earlier release made the backup
}

// sealed reports whether the backup holds a chain up to its seal.
func (c *contents) sealed(e fragment.Epoch) bool {
	_, unsealed := c.Tails[uint64(e)]
	return !unsealed && uint64(e) <= c.HighestEpoch
}

// errOvertaken means that a record was written after ours.
var errOvertaken = fmt.Errorf("another backup or a recovery has begun on the copy: %w", fs.ErrExist)

func (r *record) key() string { return recordKey(r.n) }

func recordKey(n uint64) string { return fmt.Sprintf("%s%016x", recordsPrefix, n) }

func parseRecordKey(key string) (n uint64, ok bool) {
	_, err := fmt.Sscanf(key, recordsPrefix+"%16x", &n)
	return n, err == nil && recordKey(n) == key
}

// isCopy reports whether the bucket is a backup copy. r may be nil.
func (r *record) isCopy() bool { return r != nil && r.State != stateRecovered }

// newestRecord returns nil if the bucket has none.
func newestRecord(ctx context.Context, store segment.Store) (*record, error) {
	for gone := ""; ; {
		key := ""
		if err := eachKey(ctx, store, recordsPrefix, func(k string) { key = k }); err != nil || key == "" {
			return nil, err
		}
		r, err := readRecord(ctx, store, key)
		if errors.Is(err, fs.ErrNotExist) && key != gone {
			gone = key // a run has replaced it since the listing
			continue
		}
		return r, err
	}
}

func readRecord(ctx context.Context, store segment.Store, key string) (*record, error) {
	return readAs(ctx, store, key, decodeRecord)
}

func decodeRecord(key string, b []byte) (*record, error) {
	n, isRecordKey := parseRecordKey(key)
	r := &record{n: n}
	if err := json.Unmarshal(b, r); err != nil {
		return nil, &fragment.CorruptError{Object: key, Reason: "it is not a backup record: " + err.Error()}
	}
	// Earlier releases write no checksum. The rest of a recovered record means nothing, and must not stop a node.
	if checked := hasChecksum(b) || r.Version == recordVersionHistory; checked && r.isCopy() {
		if err := verifyChecksum(key, b); err != nil {
			return nil, err
		}
	}
	switch {
	case r.Version > recordVersionHistory:
		return nil, fragment.At(&fragment.VersionError{What: "backup record", Have: uint64(r.Version), Know: recordVersionHistory}, key, 0)
	case r.Version != r.History.recordVersion() || !isRecordKey || r.State != stateCopying && r.State != stateComplete && r.State != stateRecovered:
		return nil, &fragment.CorruptError{Object: key, Reason: fmt.Sprintf("it is not a backup record: version %d, state %.32q", r.Version, r.State)}
	}
	if r.History != nil {
		r.lost = r.History.Lost
	}
	return r, nil
}

// append writes the record that follows r.
func (r *record) append(ctx context.Context, store segment.Store, state string, backup *contents, h *history) (*record, error) {
	next := &record{
		Version: h.recordVersion(), Cluster: r.Cluster, Incarnation: r.Incarnation,
		State: state, Backup: backup, History: h, From: r.From, Nonce: rand.Text(), n: r.n + 1,
	}
	b, err := encodeChecked(next)
	if err == nil {
		err = store.Create(ctx, next.key(), b)
	}
	switch {
	case errors.Is(err, fs.ErrExist):
		return nil, errOvertaken
	case err != nil:
		return nil, errs.Object("create", next.key(), err)
	}
	// Old records are deleted, so the number may have been used before.
	return next, next.checkNewest(ctx, store)
}

func (r *record) checkNewest(ctx context.Context, store segment.Store) error {
	for _, err := range store.List(ctx, recordsPrefix, r.key()) {
		if err != nil {
			return errs.Object("list", recordsPrefix, err)
		}
		return errOvertaken
	}
	return nil
}

// eachKey calls f with the keys below a prefix, in order.
func eachKey(ctx context.Context, store segment.Store, prefix string, f func(key string)) error {
	return eachKeyBetween(ctx, store, prefix, "", "", f)
}

// deleteWhere deletes the chosen keys below a prefix.
func deleteWhere(ctx context.Context, store collect.Store, prefix string, chosen func(key string) bool) error {
	g, deleting := errgroup.WithContext(ctx)
	g.SetLimit(requestsAtOnce)
	err := eachKey(deleting, store, prefix, func(key string) {
		if chosen(key) {
			g.Go(func() error { return store.Delete(deleting, key) })
		}
	})
	return errors.Join(g.Wait(), err)
}
