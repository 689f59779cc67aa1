package segment

import (
	"bytes"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

type rig struct {
	t      *testing.T
	mem    *blobtest.Mem
	faults *blobtest.Faults
	keys   []string
}

func newRig(t *testing.T, objects, size int) *rig {
	r := &rig{t: t, mem: blobtest.NewMem()}
	r.faults = blobtest.NewFaults(r.mem)
	for i := range objects {
		r.keys = append(r.keys, fmt.Sprintf("%04d", i))
		r.mem.Put(r.keys[i], bytes.Repeat([]byte(r.keys[i]), size/4))
	}
	return r
}

func (r *rig) open() *ReadAhead {
	s := NewReadAhead(r.t.Context(), blobstore.New(r.faults, blobstore.Options{HedgePercent: -1}), slices.Values(r.keys))
	r.t.Cleanup(s.Close)
	return s
}

// requireRead compares a range with what the store has.
func (r *rig) requireRead(s *ReadAhead, key string, offset, length int64) {
	r.t.Helper()
	want, wantSize, err := r.mem.ReadRange(r.t.Context(), key, offset, length)
	require.NoError(r.t, err)
	data, size, err := s.ReadRange(r.t.Context(), key, offset, length)
	require.NoError(r.t, err)
	require.Equal(r.t, wantSize, size)
	require.True(r.t, bytes.Equal(want, data), "%s, %d bytes at %d", key, length, offset)
}

func TestSmallObjectsAreReadAheadOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, 1000, 100)
		r.faults.Add(blobtest.Fault{Delay: time.Second})
		began := time.Now()
		s := r.open()
		synctest.Wait()
		require.Equal(t, keysAhead, r.faults.Count(blobtest.Read))
		for i, key := range r.keys {
			if i%10 == 0 {
				continue
			}
			r.requireRead(s, key, 0, 10)
			r.requireRead(s, key, 50, math.MaxInt64)
			r.requireRead(s, key, 200, 10)
			require.LessOrEqual(t, len(s.window), keysAhead+keysBehind)
		}
		require.Equal(t, 1000, r.faults.Count(blobtest.Read))
		require.Equal(t, 4*time.Second, time.Since(began))
	})
}

func TestLargeObjectsAreLeftToTheCaller(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, 2*keysAhead, aheadObjectBytes+4)
		s := r.open()
		synctest.Wait()
		for _, key := range r.keys {
			r.requireRead(s, key, 0, math.MaxInt64)
		}
		require.Equal(t, keysAhead+len(r.keys), r.faults.Count(blobtest.Read), "only the first window is read in vain")
	})
}

func TestAbsenceIsNotRemembered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, 2, 100)
		r.mem.Lose(r.keys[0])
		r.mem.Lose(r.keys[1])
		s := r.open()
		synctest.Wait()
		r.mem.Put(r.keys[0], []byte("late"))
		r.requireRead(s, r.keys[0], 0, 100)
		_, _, err := s.ReadRange(t.Context(), r.keys[1], 0, 100)
		require.ErrorIs(t, err, fs.ErrNotExist)
	})
}

func TestSecondReadAsksTheStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, 1, 100)
		flip := r.faults.Add(blobtest.Fault{Count: 1, Flip: -1})
		s := r.open()
		r.requireRead(s, r.keys[0], 0, 10)
		require.Equal(t, 1, flip.Hits())
		r.requireRead(s, r.keys[0], 0, 10)
		r.requireRead(s, r.keys[0], 90, 10)
	})
}
