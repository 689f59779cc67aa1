package topicio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"math"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// indexedKeysMax bounds the keys of a KeyIndex, which then takes about 150 MB.
const indexedKeysMax = 4_000_000

// KeyIndex finds the values that lie in another partition than a Hash chooses for their key, because
// their producer has another partitioner or the topic has grown. A tombstone must go there too. It should
// not go to all partitions: a consumer that merges them may apply it after the key's next value.
//
// Not safe for concurrent use.
type KeyIndex struct {
	// Patience is how long Update waits for a partition's next record; 0: no limit.
	Patience time.Duration

	hash       Hash
	seed       maphash.Seed
	keysMax    int // of one partition
	partitions []indexedPartition
}

type indexedPartition struct {
	log  *wpd.Log
	from wpd.Position        // where the next Update starts
	keys map[uint64]struct{} // hashed with the seed
	// unknown says why the partition could not be searched. It may then hold any key.
	unknown error
}

// NewKeyIndex returns an empty index for the partitions that a topic has now.
func NewKeyIndex(t *Topic, h Hash) *KeyIndex {
	x := &KeyIndex{hash: h, seed: maphash.MakeSeed(), keysMax: indexedKeysMax / len(t.Partitions)}
	for _, log := range t.Partitions {
		x.partitions = append(x.partitions, indexedPartition{log: log, keys: make(map[uint64]struct{})})
	}
	return x
}

// Update reads the records that were acknowledged since the last call. It waits for open transactions.
// After an error, the next call goes on where this one stopped.
func (x *KeyIndex) Update(ctx context.Context) error {
	return Each(ctx, len(x.partitions), func(ctx context.Context, n int) error {
		for p := &x.partitions[n]; p.unknown == nil; {
			switch err := x.read(ctx, n); {
			case errs.Has[*wpd.TrimmedError](err):
				p.from = wpd.Earliest
			case errors.Is(err, errTooManyKeys), errors.Is(err, wpd.ErrNotAllowed), errs.Has[*wpd.DataLossError](err):
				p.unknown = InPartition(n, err)
				p.keys = nil
			default:
				return InPartition(n, err)
			}
		}
		return nil
	})
}

var errTooManyKeys = errors.New("too many of its keys belong to other partitions")

func (x *KeyIndex) read(ctx context.Context, partition int) error {
	p := &x.partitions[partition]
	r, err := p.log.Reader(ctx, p.from, wpd.Linearizable(), wpd.AllowIncomplete()) // a key too many does no harm
	if err != nil {
		return err
	}
	defer r.Close() //nolint:errcheck // it only frees
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	patience := cmp.Or(x.Patience, math.MaxInt64)
	stalled := time.AfterFunc(patience, func() {
		cancel(fmt.Errorf("%w: no record came for %v; an open transaction may hold it back", wpd.ErrUnavailable, patience))
	})
	defer stalled.Stop()
	for len(p.keys) <= x.keysMax {
		stalled.Reset(patience)
		e, err := r.Next(ctx)
		p.from = wpd.From(r.Position())
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		switch key, keyed := e.Key(); {
		case !keyed, x.hash.Partition(key, len(x.partitions)) == partition:
		case e.IsTombstone():
			delete(p.keys, maphash.Bytes(x.seed, key))
		default:
			p.keys[maphash.Bytes(x.seed, key)] = struct{}{}
		}
	}
	return fmt.Errorf("%w, more than %d", errTooManyKeys, x.keysMax)
}

// Incomplete says why a partition could not be searched; nil if all could.
func (x *KeyIndex) Incomplete() error {
	for _, p := range x.partitions {
		if p.unknown != nil {
			return p.unknown
		}
	}
	return nil
}

// Remove forgets a key. It returns the partitions that may hold a value of it, besides the one that the Hash chooses.
func (x *KeyIndex) Remove(key []byte) (others []int) {
	own := x.hash.Partition(key, len(x.partitions))
	sum := maphash.Bytes(x.seed, key)
	for n, p := range x.partitions {
		if _, found := p.keys[sum]; found || p.unknown != nil && n != own {
			others = append(others, n)
			delete(p.keys, sum)
		}
	}
	return others
}
