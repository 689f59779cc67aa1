package bucketjournal

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

const (
	markersPrefix = "open/"
	slotsPrefix   = "slots/"
	stopName      = "stop"

	// requestsAtOnce bounds the concurrent reads or deletes of one journal's slots.
	requestsAtOnce = 64
)

// chainName names a chain in the keys. The nonce tells apart two chains with one epoch, which a
// bucket has that was rolled back.
type chainName struct {
	epoch fragment.Epoch
	nonce fragment.Nonce
}

func (c chainName) String() string { return fmt.Sprintf("%016x-%x", uint64(c.epoch), c.nonce[:]) }

func parseChainName(s string) (c chainName, ok bool) {
	epochText, nonceText, _ := strings.Cut(s, "-")
	epoch, epochErr := strconv.ParseUint(epochText, 16, 64)
	nonce, nonceErr := hex.DecodeString(nonceText)
	c.epoch = fragment.Epoch(epoch)
	copy(c.nonce[:], nonce)
	return c, epochErr == nil && nonceErr == nil && c.String() == s
}

// chainSlots is one chain's journal in one bucket.
type chainSlots struct {
	store *blobstore.Bucket
	name  chainName

	progress journal.Progress // of a fence
	cache    *slotCache       // may be nil
}

func (c chainSlots) markerKey() string   { return markersPrefix + c.name.String() }
func (c chainSlots) prefix() string      { return slotsPrefix + c.name.String() + "/" }
func (c chainSlots) stopKey() string     { return c.prefix() + stopName }
func (c chainSlots) key(n uint64) string { return fmt.Sprintf("%s%016x", c.prefix(), n) }

// slotOf is the inverse of key.
func (c chainSlots) slotOf(key string) (n uint64, ok bool) {
	n, err := strconv.ParseUint(strings.TrimPrefix(key, c.prefix()), 16, 64)
	return n, err == nil && n > 0 && key == c.key(n)
}

// createFlag creates an object whose existence is all that counts.
func (c chainSlots) createFlag(ctx context.Context, key string) error {
	if err := c.store.Create(ctx, key, []byte(key)); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// list returns the numbers of the slots in ascending order. It has every slot that exists throughout the call.
func (c chainSlots) list(ctx context.Context) (slots []uint64, _ error) {
	for key, err := range c.store.List(ctx, c.prefix(), "") {
		if err != nil {
			return nil, err
		}
		if n, ok := c.slotOf(key); ok {
			slots = append(slots, n)
		}
	}
	slices.Sort(slots)
	return slots, nil
}

// header reads the header of slot n. Errors: fs.ErrNotExist, journal.ErrDamaged.
func (c chainSlots) header(ctx context.Context, n uint64) (header, error) {
	b, _, err := c.store.ReadRange(ctx, c.key(n), 0, headerBytes)
	if err != nil {
		return header{}, err
	}
	return decodeHeader(c.key(n), b)
}

// stopped reports whether a sealer has begun.
func (c chainSlots) stopped(ctx context.Context) (bool, error) {
	_, _, err := c.store.ReadRange(ctx, c.stopKey(), 0, 1)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// eachSlot calls f for the slots concurrently, until a call fails.
func eachSlot(ctx context.Context, slots []uint64, f func(ctx context.Context, n uint64) error) error {
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(requestsAtOnce)
	for _, n := range slots {
		if running.Err() != nil {
			break
		}
		g.Go(func() error { return f(running, n) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// slotRange returns the numbers [from, to).
func slotRange(from, to uint64) (slots []uint64) {
	for n := from; n < to; n++ {
		slots = append(slots, n)
	}
	return slots
}
