package segment

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// trickling is a store that shows what it reads in steps shorter than a head, and keeps
// what it gave last.
type trickling struct {
	*store
	gave []byte
}

func (s *trickling) Read(ctx context.Context, r storecall.Read) ([]byte, int64, error) {
	data, size, err := s.ReadRange(ctx, r.Key, r.Offset, r.Length)
	for n := 0; n < len(data); {
		n = min(n+fragment.HeadLen-1, len(data))
		r.Seen(data[:n])
	}
	s.gave = data
	return data, size, err
}

// twoSlices makes one fragment: three batches of log 1, long ones, and one of log 2.
func twoSlices(t *testing.T, secondBytes int) (*built, View) {
	s := newStore()
	w := create(t, s, Options{FlushInterval: time.Hour})
	w.sent = time.Now() // so that all is one fragment
	a := newAppender(t, w)
	for range 3 {
		a.add(1, widenBytesMin/3)
	}
	a.add(2, secondBytes)
	require.NoError(t, w.Close(t.Context()))
	b := &built{store: s, appender: a, n: 1, attached: []Stay{stayOf(1), stayOf(2)}}
	return b, b.sealed()
}

// A long slice with little beside it costs one read of the whole object; where much follows,
// little of that is read.
func TestFirstSliceIsReadWithItsMargins(t *testing.T) {
	for secondBytes, whole := range map[int]bool{50: true, 1_000_000: false} {
		b, v := twoSlices(t, secondBytes)
		s := &trickling{store: b.store}
		got, damage := readAll(t, NewReader(s, nil, nil), v, stayOf(1), 1)
		require.Empty(t, damage)
		requireBatches(t, b.sent[1], got)
		require.Equal(t, whole, bytes.Equal(s.gave, b.object(1)))
		require.LessOrEqual(t, int64(len(s.gave)), fragment.HeadLen+batchBytes(got)+checked.PeekBytes)
	}
}

// flows is a store that records the flow of each read.
type flows struct {
	*store
	asked []uint64
}

func (s *flows) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	return s.Read(ctx, storecall.Read{Key: key, Offset: offset, Length: length})
}

func (s *flows) Read(ctx context.Context, r storecall.Read) ([]byte, int64, error) {
	s.asked = append(s.asked, r.Flow)
	return s.store.ReadRange(ctx, r.Key, r.Offset, r.Length)
}

func TestViewReadsInItsFlow(t *testing.T) {
	b, v := twoSlices(t, 50)
	s := &flows{store: b.store}
	r := NewReader(s, nil, nil)
	readAll(t, r.InFlow(7), v, stayOf(1), 1)
	require.Equal(t, []uint64{7}, slices.Compact(s.asked), "the index and the slice")

	s.asked = nil
	readAll(t, r, v, stayOf(1), 1)
	require.Equal(t, []uint64{0}, slices.Compact(s.asked))
}

// What is read beside a slice is no part of it: damage there loses nothing.
func TestDamageAroundAFirstSlice(t *testing.T) {
	b, v := twoSlices(t, 50)
	object, one := b.object(1), b.sent[1][0].Len()
	end := fragment.HeadLen + 3*one
	flipped := func(at int) []byte {
		body := bytes.Clone(object)
		body[at] ^= 1
		return body
	}
	for name, c := range map[string]struct {
		body []byte
		kept int // batches
	}{
		"the head's last byte":   {flipped(fragment.HeadLen - 1), 3},
		"the byte behind it":     {flipped(end), 3},
		"its last byte":          {flipped(end - 1), 2},
		"cut off behind it":      {object[:end], 3},
		"cut off in its second":  {object[:end-one-1], 1},
		"cut off before it came": {object[:fragment.HeadLen/2], 0},
	} {
		t.Run(name, func(t *testing.T) {
			b.mem.Put(chainKey(1), c.body)
			got, damage := readAll(t, NewReader(&trickling{store: b.store}, nil, nil), v, stayOf(1), 1)
			requireBatches(t, b.sent[1][:c.kept], got)
			if c.kept == 3 {
				require.Empty(t, damage)
				return
			}
			require.Len(t, damage, 1)
			require.Equal(t, [2]fragment.LSN{fragment.LSN(c.kept + 1), 4}, [2]fragment.LSN{damage[0].From, damage[0].To})
		})
	}
}
