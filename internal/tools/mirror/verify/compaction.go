package verify

import (
	"context"
	"hash/maphash"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/tools/mirror/source"
)

// pendingKeysMax bounds the keys of all partitions together, at about 200 MiB.
const pendingKeysMax = 4 << 20

// unmatched is a record of a compacted partition that only one side has.
type unmatched struct {
	offset    int64
	atSource  bool
	tombstone bool
	live      bool // wpd still has a value that this tombstone should have deleted
}

// pendingKeys has the unmatched records for which no later record of the same key has been seen.
// Only such a successor entitles a cleaner to remove a value. The zero value keeps nothing.
type pendingKeys struct {
	keys        map[uint64]unmatched // by the key's hash
	seed        maphash.Seed
	keyless     tally // at the source
	keylessCopy tally
	total       *atomic.Int64
	overflowed  bool
}

func newPendingKeys(total *atomic.Int64) pendingKeys {
	return pendingKeys{keys: make(map[uint64]unmatched), seed: maphash.MakeSeed(), total: total}
}

func (k *pendingKeys) add(key []byte, u unmatched) {
	k.supersede(key, u.offset)
	switch {
	case k.keys == nil:
	case key == nil && u.atSource:
		k.keyless.add(u.offset)
	case key == nil:
		k.keylessCopy.add(u.offset)
	case k.total.Load() >= pendingKeysMax:
		k.overflowed = true
	default:
		k.keys[maphash.Bytes(k.seed, key)] = u
		k.total.Add(1)
	}
}

func (k *pendingKeys) has(key []byte) bool {
	_, pending := k.keys[maphash.Bytes(k.seed, key)]
	return pending && key != nil
}

// supersede takes note of a record on either side.
func (k *pendingKeys) supersede(key []byte, offset int64) {
	if len(k.keys) == 0 || key == nil {
		return
	}
	hash := maphash.Bytes(k.seed, key)
	if u, pending := k.keys[hash]; pending && u.offset < offset {
		delete(k.keys, hash)
		k.total.Add(-1)
	}
}

func (k *pendingKeys) release() {
	if k.keys != nil {
		k.total.Add(-int64(len(k.keys)))
		k.keys = nil
	}
}

// unexplained counts the records that compaction cannot have removed from the other side. A
// tombstone may have expired, if no value of its key is left.
func (k *pendingKeys) unexplained() (atSource, inCopy tally) {
	atSource, inCopy = k.keyless, k.keylessCopy
	for _, u := range k.keys {
		switch {
		case !u.atSource:
			inCopy.add(u.offset)
		case !u.tombstone || u.live:
			atSource.add(u.offset)
		}
	}
	return atSource, inCopy
}

// findSuccessors reads what the source has gained since the start, and then wpd's partition again,
// as long as keys are pending.
func (p *partition) findSuccessors(ctx context.Context, now source.Bounds, copyEnd int64) error {
	k := &p.pending
	if len(k.keys) == 0 {
		return nil
	}
	rest := &span{Partition: p.id, topicID: p.span.topicID, next: max(p.span.end, now.Start), end: now.Stable}
	rest.take = func(record *kgo.Record) error {
		k.supersede(record.Key, record.Offset)
		return nil
	}
	if err := p.run.consume(ctx, []*span{rest}); err != nil {
		return err
	}
	if rest.err != nil {
		return rest.err
	}
	again := copyReader{log: p.log, next: offsetOf(p.first.First), end: copyEnd}
	defer again.close()
	for len(k.keys) > 0 {
		record, err := again.peek(ctx)
		if err != nil || record == nil {
			return err
		}
		again.pop()
		k.supersede(record.Key, record.Offset)
		hash := maphash.Bytes(k.seed, record.Key)
		if u := k.keys[hash]; u.tombstone && record.Key != nil {
			u.live = record.Value != nil
			k.keys[hash] = u
		}
	}
	return nil
}
