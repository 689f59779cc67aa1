package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"iter"
	"strings"
	"sync"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/fragment"
)

// The keys in a journal bucket. The checks know them independently of package bucketjournal.
const (
	identityKey   = "member.json"
	markersPrefix = "open/"
	slotsPrefix   = "slots/"
)

// slotsOf returns the prefix of a chain's slots.
func slotsOf(epoch fragment.Epoch) string { return fmt.Sprintf("%s%016x-", slotsPrefix, uint64(epoch)) }

// chainOfSlot returns the name of the chain that a key belongs to, or "".
func chainOfSlot(key string) string {
	rest, isSlot := strings.CutPrefix(key, slotsPrefix)
	if !isSlot {
		return ""
	}
	chain, _, _ := strings.Cut(rest, "/")
	return chain
}

func isStop(key string) bool { return strings.HasSuffix(key, "/stop") }

func isSlotFence(body []byte) bool {
	return len(body) > 9 && string(body[4:8]) == "WPDS" && body[9] == 2
}

// zone is a journal bucket. It fails the run when a node deletes what must stay.
type zone struct {
	*blobtest.Mem
	w      *world
	host   string
	faults *blobtest.Faults // the nodes' way to it

	mu sync.Mutex // guards what follows; held while an object is created or deleted
	// late says of each slot that was ever created whether a sweep may have missed it: it was created again,
	// after its chain's fence, or without its chain's marker.
	late   map[string]bool
	fences map[string]string // by chain, the key of the first
}

func newZone(w *world, host string, seed uint64) *zone {
	z := &zone{Mem: blobtest.NewMem(), w: w, host: host, late: make(map[string]bool), fences: make(map[string]string)}
	z.faults = blobtest.NewFaults(cloudmodel.New(z, zonalProfile(), seed))
	w.Cleanup(func() { _ = z.faults.Close() }) // it never fails
	return z
}

// zonalProfile has the latencies of a zonal bucket, and nearly as many faults as cloudProfile.
func zonalProfile() cloudmodel.Profile {
	p := cloudProfile()
	zonal := cloudmodel.Zonal(false)
	p.Create = zonal.Create
	p.Read = zonal.Read
	p.List = zonal.List
	p.Delete = zonal.Delete
	p.Hung /= 2
	return p
}

// Create implements blobstore.Raw.
func (z *zone) Create(ctx context.Context, key string, parts [][]byte) error {
	z.mu.Lock()
	defer z.mu.Unlock()
	err := z.Mem.Create(ctx, key, parts)
	chain := chainOfSlot(key)
	if chain == "" || isStop(key) {
		return err
	}
	fence, fenced := z.fences[chain]
	switch {
	case isSlotFence(bytes.Join(parts, nil)):
		if err == nil && !fenced {
			z.fences[chain] = key
		}
	case errors.Is(err, fs.ErrExist) && key == fence:
		z.w.zones.metFence.Store(chain, true)
	case err == nil:
		_, again := z.late[key]
		_, marked := z.Object(markersPrefix + chain)
		z.late[key] = again || fenced || !marked
	}
	return err
}

// Delete implements blobstore.Raw. A repeated delete may hit a fence that a later sweep has put in the
// place of deleted records. The writer is past that key, so such a fence stops nothing.
func (z *zone) Delete(ctx context.Context, key string) error {
	z.mu.Lock()
	defer z.mu.Unlock()
	_, hadRecords := z.late[key]
	body, _ := z.Object(key)
	if key == identityKey || isStop(key) || isSlotFence(body) && !hadRecords {
		z.w.Errorf("a node has deleted %s in %s", key, z.host)
	}
	return z.Mem.Delete(ctx, key)
}

// id returns the member's id, or "" if the bucket is empty.
func (z *zone) id() string {
	var identity struct{ ID string }
	if body, ok := z.Object(identityKey); ok {
		if err := json.Unmarshal(body, &identity); err != nil {
			z.w.Errorf("%s in %s: %v", identityKey, z.host, err)
		}
	}
	return identity.ID
}

// slots returns the keys of the writers' slots below a prefix, apart from the late ones, which it counts.
func (z *zone) slots(prefix string) (keys []string, late int) {
	z.mu.Lock()
	defer z.mu.Unlock()
	for _, key := range z.Keys(prefix) {
		body, _ := z.Object(key)
		switch {
		case isStop(key), isSlotFence(body):
		case z.late[key]:
			late++
		default:
			keys = append(keys, key)
		}
	}
	return keys, late
}

// emptyUnlessFenced deletes all objects, unless a sealer has begun on one of some chains.
func (z *zone) emptyUnlessFenced(chains []fragment.Epoch) bool {
	z.mu.Lock()
	defer z.mu.Unlock()
	for _, epoch := range chains {
		for _, key := range z.Keys(slotsOf(epoch)) {
			if isStop(key) {
				return false
			}
		}
	}
	for _, key := range z.Keys("") {
		z.Lose(key)
	}
	clear(z.fences)
	return true
}

// scattered lists as a directory bucket does: only whole folders, unsorted, and each part at another moment.
type scattered struct{ blobstore.Raw }

func scatter(raw blobstore.Raw) blobstore.Raw { return scattered{raw} }

// List implements blobstore.Raw.
func (s scattered) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	const parts = 3
	return func(yield func(string, error) bool) {
		if after != "" || prefix != "" && !strings.HasSuffix(prefix, "/") {
			yield("", fmt.Errorf("%w: a directory bucket cannot list %q after %q", blobstore.ErrKey, prefix, after))
			return
		}
		order := maphash.MakeSeed()
		for part := range uint64(parts) {
			for key, err := range s.Raw.List(ctx, prefix, "") {
				if err != nil {
					yield("", err)
					return
				}
				if maphash.String(order, key)%parts == part && !yield(key, nil) {
					return
				}
			}
		}
	}
}
