package wal_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

const borrowedBytes = 64 << 10

// borrower reads a log of a replay as the gRPC server does.
type borrower struct {
	api.Stream
	r      *replay
	log    int
	next   wpd.LSN
	chunks int
}

func (r *replay) borrow(log int, request api.ReadRequest) *borrower {
	request.Log = r.logs[log].ID()
	request.Memory = &api.ReadMemory{BorrowChunks: true, FreesChunks: true, CopiedBytes: borrowedBytes}
	stream, err := r.Node.Logs().Read(r.Context(), request)
	require.NoError(r, err)
	r.Cleanup(func() { require.NoError(r, stream.Close()) })
	return &borrower{Stream: stream, r: r, log: log, next: 1}
}

func (r *replay) borrowAll() []*borrower {
	all := make([]*borrower, len(r.logs))
	for i := range all {
		all[i] = r.borrow(i, api.ReadRequest{})
	}
	return all
}

// readPast checks chunks until it has passed an LSN.
func (b *borrower) readPast(lsn int) error {
	for b.next <= wpd.LSN(lsn) {
		c, err := b.Next(b.r.Context())
		if err != nil {
			return err
		}
		b.chunks++
		size := 0
		for _, batch := range c.Batches {
			if err := batch.Verify(b.r.logs[b.log].ID()); err != nil {
				return err
			}
			if batch.From() != b.next || !bytes.Contains(batch.Bytes(), replayEntry(b.log, b.next, 8)) {
				return fmt.Errorf("log %d: a wrong batch at LSN %d", b.log, b.next)
			}
			b.next = batch.To()
			size += batch.Len()
		}
		if c.To != b.next || size > borrowedBytes {
			return fmt.Errorf("log %d: a chunk of %d bytes ends at LSN %d, its batches at %d", b.log, size, c.To, b.next)
		}
	}
	return nil
}

// Some readers end early, and one slice is damaged. No chunk reaches past either.
func TestSmallSlicesShareAChunk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logs, rounds, size, victim, damaged = 80, 48, 1 << 10, 6, 20
		r := newReplay(t, logs, rounds, size, 8*logs*size)
		for _, key := range r.mem.Keys("chains/") {
			body, _ := r.mem.Object(key)
			if at := bytes.Index(body, replayEntry(victim, damaged, size)); at >= 0 {
				body = bytes.Clone(body)
				body[at+20] ^= 1
				r.mem.Put(key, body)
			}
		}
		readers := r.borrowAll()
		lasts := map[int]int{1: 30, 2: 31}
		readers[1] = r.borrow(1, api.ReadRequest{Limit: 30})
		readers[2] = r.borrow(2, api.ReadRequest{To: 32})
		r.each(func(i int) error {
			b := readers[i]
			last, early := lasts[i]
			if !early {
				last = rounds
			}
			if i == victim {
				err := b.readPast(last)
				if loss, ok := errors.AsType[*wpd.DataLossError](err); !ok || b.next != damaged || loss.To != damaged+1 {
					return fmt.Errorf("%v at LSN %d, want a loss", err, b.next)
				}
				b.next++
			}
			if err := b.readPast(last); err != nil {
				return err
			}
			if _, err := b.Next(t.Context()); err != io.EOF || b.next != wpd.LSN(last+1) {
				return fmt.Errorf("log %d: %v at LSN %d, want the end", i, err, b.next)
			}
			return nil
		})
		chunks := 0
		for _, b := range readers {
			chunks += b.chunks
		}
		t.Logf("%d chunks", chunks)
		require.Less(t, chunks, logs*rounds*3/4) // the scheduler decides how many slices a reader finds
		r.requireCost(1.2, 1.5)
	})
}

// Every fragment has a slice that a stalled reader has yet to use.
func TestStalledReadersHoldNoFragments(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logs, rounds, size, stalled = 32, 80, 30 << 10, 16
		const prefetch, besidePrefetch = 16 << 20, 32 << 20
		r := newReplay(t, logs, rounds, size, prefetch)
		readers := r.borrowAll()
		before := heap()
		r.each(func(i int) error {
			if i < stalled {
				return readers[i].readPast(1 + i*rounds/stalled)
			}
			return readers[i].readPast(rounds)
		})
		time.Sleep(time.Second)
		held := heap() - before
		t.Logf("%d MiB are held for %d MiB of slices", held>>20, r.Node.Logs().Prefetched()>>20)
		require.Less(t, held, int64(prefetch+besidePrefetch+4<<20))

		r.each(func(i int) error { return readers[i].readPast(rounds) })
		time.Sleep(time.Second)
		require.Zero(t, r.Node.Logs().Prefetched())
		require.Less(t, heap()-before, int64(2<<20))
	})
}
