package indexstore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/testcluster/decoder"
)

const epoch fragment.Epoch = 0x2a

var cluster = fragment.ClusterID([]byte("cluster as UUID!"))

// bucket is a store in memory with a writer of indexes.
type bucket struct {
	*blobstore.Bucket
	mem    *blobtest.Mem
	writer Writer
}

func newBucket() *bucket {
	b := &bucket{mem: blobtest.NewMem()}
	b.Bucket = blobstore.New(b.mem, blobstore.Options{})
	b.writer = Writer{Cluster: cluster, Epoch: epoch, Create: b.Create}
	return b
}

// write stores an index, and returns it as a reader finds it.
func (b *bucket) write(t testing.TB, x *fragment.Index, before []Part) Index {
	t.Helper()
	stored, o, err := b.writer.Write(context.Background(), x, before)
	require.NoError(t, err)
	decoded, err := Decode("root", slices.Concat(o.Parts...))
	require.NoError(t, err)
	require.Equal(t, stored.Root, decoded.Root)
	return decoded
}

func (b *bucket) get(key string) ([]byte, error) {
	data, _, err := b.ReadRange(context.Background(), key, 0, fragment.ObjectBytesMax)
	return data, err
}

func (b *bucket) bytes() (n int) {
	for _, key := range b.mem.Keys("") {
		data, _ := b.mem.Object(key)
		n += len(data)
	}
	return n
}

func setLimits(t testing.TB, s Sizes) {
	old := Limits
	Limits = s
	t.Cleanup(func() { Limits = old })
}

var tiny = Sizes{Block: 200, RowPart: 1000, StatePart: 1000}

func encoded(x *fragment.Index) []byte { return slices.Concat(Encode(cluster, epoch, x).Parts...) }

// randomIndex has logs with rows only, with a state only, with several attachments, and with holes between rows.
func randomIndex(r *rand.Rand, compacted bool) *fragment.Index {
	x := &fragment.Index{From: 10, To: 1000, Compacted: compacted}
	objects := map[fragment.ObjectID]uint32{{Job: fragment.Job{Incarnation: 1, Index: 5}, N: 1}: 7} // no row is in it
	for log := fragment.LogID(1); log < 40; log += fragment.LogID(1 + r.IntN(3)) {
		s := fragment.LogState{Log: log, End: 1, Time: 5000}
		for range r.IntN(4) {
			s.Attachment += fragment.Attachment(1 + r.IntN(2))
			l := fragment.IndexLog{Log: log, Attachment: s.Attachment}
			for n := range uint64(1 + r.IntN(1+r.IntN(30))) {
				row := fragment.Row{N: x.From + n, First: s.End + fragment.LSN(r.IntN(2)), Count: uint64(1 + r.IntN(3))}
				if row.Lost = r.IntN(10) == 0; !row.Lost {
					row.Offset, row.Length, row.RecordTime = 112, 100, fragment.BoundAt(7)
					objects[row.Object()] = uint32(row.N)
				}
				l.Rows = append(l.Rows, row)
				s.End = row.End()
			}
			x.Logs = append(x.Logs, l)
		}
		addProducers(r, &s)
		if r.IntN(10) > 0 {
			x.States = append(x.States, s)
		}
	}
	if compacted {
		x.Objects = objectList(objects)
	}
	return x
}

func addProducers(r *rand.Rand, s *fragment.LogState) {
	for id := range fragment.ProducerID(r.IntN(4)) {
		s.Producers = append(s.Producers, fragment.ProducerState{
			ID: id + 1, Name: fmt.Sprint("p", id), Epoch: 1, Last: 3, Batches: []fragment.StoredBatch{{First: 1, Count: 3, From: 1, Sum: r.Uint32()}},
		})
	}
	switch r.IntN(5) {
	case 0:
		s.Kafka = kafkaProducers(2, 1)
	case 1:
		s.Stream = &fragment.StreamState{Version: 2, Closed: 2}
	case 2:
		s.Txns = &fragment.TxnState{Version: 9, Aborted: []fragment.LSN{3}}
	}
}

func kafkaProducers(n int, from fragment.LSN) *fragment.KafkaState {
	s := &fragment.KafkaState{}
	for id := range n {
		s.Producers = append(s.Producers, &fragment.KafkaProducer{ID: int64(id), Batches: []fragment.KafkaBatch{{Count: 1, From: from + fragment.LSN(id), Time: 1 << 50}}})
	}
	return s
}

func TestSplitIndexReadsBackWhole(t *testing.T) {
	setLimits(t, tiny)
	for seed := range uint64(100) {
		b, x := newBucket(), randomIndex(rand.New(rand.NewPCG(seed, 1)), seed%2 == 0)
		stored := b.write(t, x, nil)
		require.Greater(t, len(stored.Root.Rows), 1)
		got, err := stored.Read(t.Context(), b)
		require.NoError(t, err)
		require.Equal(t, encoded(x), encoded(got), "seed %d", seed)

		want, err := decoder.Decode(encoded(x))
		require.NoError(t, err)
		root, err := decoder.Decode(slices.Concat(stored.Root.Encode().Parts...))
		require.NoError(t, err)
		bySecond, err := decoder.IndexOf(root, b.get)
		require.NoError(t, err)
		require.Equal(t, want.Index, bySecond, "seed %d", seed)

		require.Equal(t, stored, newBucket().write(t, x, nil), "a second sealer has the same root")
	}
}

func TestOneBlockAnswersALookup(t *testing.T) {
	setLimits(t, tiny)
	firstAfter := func(x *fragment.Index, at Position) (first fragment.Row) {
		for _, row := range x.Find(at.Log, at.Attachment) {
			if row.End() > at.LSN {
				return row
			}
		}
		return first
	}
	for seed := range uint64(6) {
		b, x := newBucket(), randomIndex(rand.New(rand.NewPCG(seed, 2)), seed%2 == 0)
		root := b.write(t, x, nil).Root
		blocks := make(map[Block]*fragment.Index)
		blockAt := func(parts []Part, at Position) *fragment.Index {
			id, block, found := Find(parts, at)
			if !found {
				return &fragment.Index{}
			}
			if blocks[block] == nil {
				var err error
				blocks[block], err = ReadBlock(t.Context(), b, epoch, id, block)
				require.NoError(t, err)
			}
			return blocks[block]
		}
		for log := range fragment.LogID(42) {
			want, _ := x.State(log)
			producers, _ := blockAt(root.States, Position{Log: log}).State(log)
			for a := range want.Attachment + 2 {
				for lsn := range want.End + 2 {
					at := Position{log, a, lsn}
					block := blockAt(root.Rows, at)
					end, _ := block.State(log)
					require.True(t, firstAfter(x, at) == firstAfter(block, at) && end.End == want.End, "seed %d, %+v", seed, at)
				}
			}
			end, _ := blockAt(root.Rows, Position{Log: log}).State(log)
			require.Equal(t, want, WithProducers(end, producers))
		}
	}
}

// crowded has logs that all have the same Kafka producers.
func crowded(to uint64, logs, producers int) *fragment.Index {
	x, all := &fragment.Index{From: to - 1, To: to}, kafkaProducers(producers, 1)
	for log := range fragment.LogID(logs) {
		x.States = append(x.States, fragment.LogState{Log: log + 1, Attachment: 1, End: 5000, Time: 1 << 50, Kafka: all})
	}
	return x
}

func TestCutWritesOnlyChangedStates(t *testing.T) {
	const logs, producers = 200, 1000
	b := newBucket()
	before := b.write(t, crowded(2, logs, producers), nil).Root
	require.Greater(t, len(before.States), 20)

	x := crowded(3, logs, producers)
	x.States[77].Kafka = kafkaProducers(producers, 9)
	x.States[150].End++ // an append without a producer
	had := b.bytes()
	after := b.write(t, x, before.States)
	require.Less(t, b.bytes()-had, 2*Limits.StatePart+Limits.Whole)
	own := slices.DeleteFunc(slices.Clone(after.Root.States), func(p Part) bool { return p.ID.To == 2 })
	require.Len(t, own, 1)
	got, err := after.Read(t.Context(), b)
	require.NoError(t, err)
	require.Equal(t, encoded(x), encoded(got))
}

// Logs gain and lose producers at random. Each root has the states of its own cut, and no empty part.
func TestSharedPartsFollowEveryChange(t *testing.T) {
	setLimits(t, tiny)
	r, b := rand.New(rand.NewPCG(1, 3)), newBucket()
	x := crowded(2, 60, 0)
	var before []Part
	shared := 0
	for range 200 {
		x.From, x.To = x.To, x.To+1
		for range r.IntN(4) {
			s := &x.States[r.IntN(len(x.States))]
			if s.Kafka = kafkaProducers(r.IntN(20), fragment.LSN(x.To)); r.IntN(2) == 0 {
				s.Kafka = nil
			}
		}
		stored := b.write(t, x, before)
		got, err := stored.Read(t.Context(), b)
		require.NoError(t, err)
		require.Equal(t, encoded(x), encoded(got))
		before = stored.Root.States
		for _, p := range before {
			if p.ID.To < x.To {
				shared++
			}
		}
	}
	require.Greater(t, shared, 200)
}

func TestIndexLargerThanAnObject(t *testing.T) {
	b := newBucket()
	x := crowded(2, 210, fragment.KafkaProducersMax)
	require.Greater(t, Encode(cluster, epoch, x).Size, fragment.ObjectBytesMax)
	got, err := b.write(t, x, nil).Read(t.Context(), b)
	require.NoError(t, err)
	for _, s := range got.States {
		require.Len(t, s.Kafka.Producers, fragment.KafkaProducersMax)
	}
}

func TestEitherCopyOfAPartServes(t *testing.T) {
	setLimits(t, tiny)
	b, x := newBucket(), randomIndex(rand.New(rand.NewPCG(1, 4)), false)
	stored := b.write(t, x, nil)
	for _, p := range stored.Root.Parts() {
		keys := p.ID.Keys(epoch)
		data, _ := b.mem.Object(keys[0])
		damaged := slices.Clone(data)
		damaged[p.Blocks[0].Length/2] ^= 1
		b.mem.Put(keys[0], damaged)
		_, err := ReadCopy(t.Context(), b, keys[0], p.ID)
		require.ErrorIs(t, err, fragment.ErrCorrupt)
		_, err = ReadBlock(t.Context(), b, epoch, p.ID, p.Blocks[0])
		require.NoError(t, err)
		got, err := stored.Read(t.Context(), b)
		require.NoError(t, err)
		require.Equal(t, encoded(x), encoded(got))

		require.True(t, b.mem.Lose(keys[1]))
		_, err = ReadBlock(t.Context(), b, epoch, p.ID, p.Blocks[0])
		require.True(t, errs.Damaged(err))
		_, err = stored.Read(t.Context(), b)
		require.True(t, errs.Damaged(err))
		require.ErrorContains(t, err, keys[1])
		b.mem.Put(keys[1], data)
	}
}

func TestFailedPartFailsTheWrite(t *testing.T) {
	setLimits(t, tiny)
	b := newBucket()
	b.writer.Create = func(ctx context.Context, key string, data ...[]byte) error {
		if strings.HasSuffix(key, "-b") {
			return blobtest.ErrFault
		}
		return b.Create(ctx, key, data...)
	}
	_, _, err := b.writer.Write(t.Context(), crowded(2, 5, 5), nil)
	require.ErrorIs(t, err, blobtest.ErrFault)
}

func TestPartKeys(t *testing.T) {
	id := checked.PartID{To: 65, Job: fragment.Job{Incarnation: 1, Index: 77}, Digest: checked.Digest([]byte("0123456789abcdef"))}
	keys := id.Keys(epoch)
	require.Equal(t, "index/000000000000002a/part-0000000000000041-0000000000000001-000000000000004d-30313233343536373839616263646566-a", keys[0])
	for _, key := range keys {
		e, got, ok := checked.ParsePartKey(key)
		require.True(t, ok && e == epoch && got == id)
		_, _, _, _, err := fragment.ParseIndexKey(key)
		require.Error(t, err)
	}
	for _, key := range []string{keys[0] + "a", "x" + keys[0], strings.ToUpper(keys[0]), strings.Replace(keys[0], "3031", "30", 1), fragment.IndexKey(epoch, 1, 2, 3)} {
		_, _, ok := checked.ParsePartKey(key)
		require.False(t, ok, key)
	}
}
