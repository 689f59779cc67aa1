package appendcmd

import (
	"context"
	"hash/maphash"

	"github.com/wpd-io/wpd"
)

const (
	// orderedKeysMax bounds keyOrder.partitions, which then takes about 10 MB.
	orderedKeysMax = 250_000
	// orderWaitsMax is for input that spreads each key over the partitions. That would wait for every record.
	orderWaitsMax = 100
)

// keyOrder is the state that keeps the order of a key whose records go to several partitions.
type keyOrder struct {
	seed       maphash.Seed
	partitions map[uint64]int // of the records that may not be stored yet, by the hash of their key
	waits      int
}

func newKeyOrder() keyOrder {
	return keyOrder{seed: maphash.MakeSeed(), partitions: make(map[uint64]int)}
}

// keepKeyOrder waits until the earlier records of a key are stored, if they went to another partition.
// A read of the topic merges by append time, and so gets them first.
func (a *topicAppending) keepKeyOrder(ctx context.Context, e wpd.Entry, partition int) error {
	o := &a.order
	if !a.options.KeepPartitions || o.waits > orderWaitsMax {
		return nil
	}
	key, keyed := e.Key()
	if !keyed {
		return nil
	}
	sum := maphash.Bytes(o.seed, key)
	earlier, known := o.partitions[sum]
	moved := known && earlier != partition
	if moved {
		o.waits++
	}
	if o.waits > orderWaitsMax {
		a.warnOnce("keys change their partition too often to keep their order across partitions, so a read may give an older value last; without --keep-partitions, each key stays in order")
		return nil
	}
	if moved || len(o.partitions) >= orderedKeysMax {
		if err := a.flush(ctx); err != nil {
			return err
		}
		clear(o.partitions)
	}
	o.partitions[sum] = partition
	return nil
}
