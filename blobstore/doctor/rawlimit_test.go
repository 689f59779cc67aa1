package doctor_test

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/doctor"
)

func TestRawLimitRun(t *testing.T) {
	mem := blobtest.NewMem()
	bucket := blobstore.New(mem, blobstore.Options{})
	mem.Put("x/other", []byte("somebody else's"))
	l := doctor.NewRawLimit(bucket, "x/1/", 7)
	for _, c := range []struct {
		run  doctor.RawRun
		want int
	}{
		{doctor.RawRun{ObjectBytes: 1, Concurrency: 1, Objects: 3}, 3},
		{doctor.RawRun{ObjectBytes: 63, Concurrency: 8, Objects: 5}, 5},
		{doctor.RawRun{ObjectBytes: 1000, Concurrency: 4, Objects: 20}, 20},
		{doctor.RawRun{ObjectBytes: 64, Concurrency: 1, Objects: 1000, ObjectsMin: 4, For: time.Nanosecond}, 4},
		{doctor.RawRun{ObjectBytes: doctor.RawObjectBytesMax, Concurrency: 2, Objects: 2}, 2},
	} {
		before := len(mem.Keys("x/1/"))
		r, err := l.Run(t.Context(), c.run)
		require.NoError(t, err)
		require.Len(t, r.Creates, c.want)
		require.EqualValues(t, c.want*c.run.ObjectBytes, r.Bytes)
		require.Positive(t, r.Took)
		require.Len(t, mem.Keys("x/1/"), before+c.want)
	}
	one, _ := mem.Object("x/1/00000009")
	another, _ := mem.Object("x/1/00000010")
	require.Len(t, one, 1000)
	require.NotEqual(t, one, another, "objects differ")

	require.NoError(t, l.Remove(t.Context(), 4))
	require.Equal(t, []string{"x/other"}, mem.Keys(""))
	_, err := l.Run(t.Context(), doctor.RawRun{ObjectBytes: 1, Concurrency: 1, Objects: 1})
	require.NoError(t, err)
	require.Equal(t, []string{"x/1/00000035", "x/other"}, mem.Keys(""), "no key is used again")
	require.NoError(t, l.Remove(t.Context(), 4))
	require.Equal(t, []string{"x/other"}, mem.Keys(""))
}

// Read reads all of what is there, and notices what is not.
func TestRawLimitRead(t *testing.T) {
	mem := blobtest.NewMem()
	bucket := blobstore.New(mem, blobstore.Options{})
	l := doctor.NewRawLimit(bucket, "x/", 7)
	for range 2 {
		require.NoError(t, l.Remove(t.Context(), 2))
		_, err := l.Run(t.Context(), doctor.RawRun{ObjectBytes: doctor.RawObjectBytesMax, Concurrency: 2, Objects: 3})
		require.NoError(t, err)
		r, err := l.Read(t.Context(), 2)
		require.NoError(t, err)
		require.EqualValues(t, 3*doctor.RawObjectBytesMax, r.Bytes)
		require.Positive(t, r.Took)
	}
	require.NoError(t, bucket.Delete(t.Context(), "x/00000006"))
	_, err := l.Read(t.Context(), 2)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

// A sweep removes what has the prefix, and nothing else; also where it was cut
// short before.
func TestSweepScratch(t *testing.T) {
	mem := blobtest.NewMem()
	faults := blobtest.NewFaults(mem)
	bucket := blobstore.New(faults, blobstore.Options{MaxAttempts: 1})
	for i := range 30 {
		mem.Put(fmt.Sprintf("scratch/a-%02d", i), []byte("left"))
	}
	mem.Put("scratch/b-00", []byte("another's"))
	mem.Put("scratch", []byte("another's"))
	rule := faults.Add(blobtest.Fault{Kind: blobtest.Delete, Skip: 10, Before: blobtest.ErrFault})
	_, err := doctor.SweepScratch(t.Context(), bucket, "scratch/a-", 1)
	require.ErrorIs(t, err, blobtest.ErrFault)
	require.Len(t, mem.Keys("scratch/a-"), 20)
	rule.Remove()
	n, err := doctor.SweepScratch(t.Context(), bucket, "scratch/a-", 4)
	require.NoError(t, err)
	require.Equal(t, 20, n)
	n, err = doctor.SweepScratch(t.Context(), bucket, "scratch/a-", 4)
	require.NoError(t, err)
	require.Zero(t, n)
	require.Equal(t, []string{"scratch", "scratch/b-00"}, mem.Keys(""))
	rule = faults.Add(blobtest.Fault{Kind: blobtest.List, Before: blobtest.ErrFault})
	_, err = doctor.SweepScratch(t.Context(), bucket, "scratch/", 4)
	require.ErrorIs(t, err, blobtest.ErrFault)
	rule.Remove()
}

// What a run that failed has made is removed all the same.
func TestRawLimitRunFails(t *testing.T) {
	mem := blobtest.NewMem()
	bucket := blobstore.New(mem, blobstore.Options{})
	mem.Put("x/00000003", []byte("in the way"))
	l := doctor.NewRawLimit(bucket, "x/", 7)
	_, err := l.Run(t.Context(), doctor.RawRun{ObjectBytes: 100, Concurrency: 1, Objects: 5})
	there, ok := errors.AsType[*blobstore.ExistsError](err)
	require.True(t, ok, "%v", err)
	require.Equal(t, "x/00000003", there.Key)
	require.Len(t, mem.Keys("x/"), 3)
	require.NoError(t, l.Remove(t.Context(), 1))
	require.Empty(t, mem.Keys(""))
}
