package fragment_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/decoder"
)

// inSecond says in the words of the second decoder what this one has read.
func inSecond(t *testing.T, f fragment.Frozen) *decoder.Object {
	h, dir := f.Head, f.Directory
	o := &decoder.Object{
		Kind: byte(h.Kind), Epoch: uint64(h.Epoch), N: h.N, Nonce: h.Nonce, Durable: h.Durable, Cluster: h.Cluster,
		Incarnation: h.Incarnation, Applied: h.Applied, Time: int64(h.Time), States: statesInSecond(dir.States),
	}
	if x := dir.Opening; x != nil {
		o.Opening = &decoder.ChainOpening{Boot: decoder.Boot{Node: x.Node, Number: x.Boot}, Window: uint64(x.Window), Type: uint64(x.Type)}
		o.Journals = uint64(dir.Journals)
		for _, b := range dir.JournalBuckets {
			o.JournalBuckets = append(o.JournalBuckets, decoder.JournalBucket(b))
		}
		o.Level = dir.Level
	}
	if x := dir.Seal; x != nil {
		o.Seal = &decoder.Boot{Node: x.Node, Number: x.Boot}
	}
	if x := dir.Recovered; x != nil {
		o.Recovered = &decoder.Recovered{Boot: decoder.Boot{Node: x.Node, Number: x.Boot}}
		if x.Final {
			o.Recovered.Final = 1
		}
	}
	for i, s := range dir.Slices {
		x := decoder.Slice{
			Log: uint64(s.Log), Attachment: uint64(s.Attachment), First: uint64(s.First), Count: uint64(s.Count) + s.Absent, TimeMin: int64(s.TimeMin), TimeMax: int64(s.TimeMax),
			Offset: uint64(s.Offset), Length: uint64(s.Length), Sum: s.Sum, RecordTime: boundInSecond(s.RecordTime),
		}
		for count, later := range fragment.RawSteps(s.Steps) {
			x.Steps = append(x.Steps, decoder.OriginStep{Count: uint64(count), Later: later})
		}
		for _, p := range s.Points {
			x.Points = append(x.Points, decoder.Point{LSN: uint64(p.LSN), Offset: uint64(p.Offset)})
		}
		for _, b := range f.Batches[i] {
			x.Batches = append(x.Batches, batchInSecond(t, b))
		}
		o.Slices = append(o.Slices, x)
	}
	for _, e := range dir.PrevEnds {
		o.Ends = append(o.Ends, decoder.End{Log: uint64(e.Log), Attachment: uint64(e.Attachment), LSN: uint64(e.LSN)})
	}
	for _, a := range dir.Attached {
		o.Attached = append(o.Attached, decoder.Attached{
			Log: uint64(a.Log), Attachment: uint64(a.Attachment), Name: a.Name, EntryMax: uint64(a.EntryBytesMax),
			Generation: uint64(a.Generation), First: uint64(a.First), Trim: uint64(a.Trim), Fork: forkInSecond(a.Fork),
			Attributes: a.Attributes, Key: a.Key,
		})
		last := &o.Attached[len(o.Attached)-1]
		last.Term = a.Term64
		if c := a.Cleaning; c != nil {
			s := c.Settings
			last.Cleaning = decoder.Cleaning{
				Enabled: s.Enabled, TombstoneAge: uint64(s.TombstoneAge), MinLag: uint64(s.MinLag), MaxLag: uint64(s.MaxLag), DirtyRatio: s.DirtyRatio,
			}
			if b := c.Base; b != nil {
				last.Cleaning.Base = decoder.Base{
					Log: uint64(b.Log), Key: b.Key, Directory: uint64(b.Directory), Tail: uint64(b.Tail), From: uint64(b.From), Start: uint64(b.Start), To: uint64(b.To),
					Dropped: uint64(b.Dropped), Entries: b.Entries, Bytes: b.Bytes, Time: int64(b.Time), Tombstones: int64(b.Tombstones), Appended: int64(b.Appended),
				}
			}
		}
		if x := a.Import; x != nil {
			last.Import = decoder.Import{Source: x.Source, First: uint64(x.First), Promoted: x.Promoted}
			p := x.Cleaned
			last.Import.Cleaned = decoder.CleanedPart{To: uint64(p.To), Dropped: uint64(p.Dropped), Entries: p.Entries, Appended: int64(p.Appended), Time: int64(p.Time)}
		}
		if x := a.Topic; x != nil {
			last.Topic = decoder.Topic{ID: uint64(x.ID), Partitions: uint64(x.Partitions), Settings: x.Settings}
		}
		if !a.Key.IsZero() {
			for _, x := range a.Fork.From(0) {
				last.Fork.SharedKeys = append(last.Fork.SharedKeys, x.Key)
			}
		}
	}
	if x := dir.Index; x != nil {
		o.Index = &decoder.Index{From: x.From, To: x.To, States: statesInSecond(x.States), Compacted: x.Compacted}
		for _, listed := range x.Objects {
			o.Index.Objects = append(o.Index.Objects, decoder.Listed{Job: decoder.Job(listed.ID.Job), N: listed.ID.N, Bytes: uint64(listed.Bytes)})
		}
		for _, d := range x.Dropped {
			o.Index.Dropped = append(o.Index.Dropped, decoder.Dropped{
				Log: uint64(d.Log), Attachment: uint64(d.Attachment), From: uint64(d.From), To: uint64(d.To), Origin: decoder.Origin(d.Origin),
			})
		}
		for _, l := range x.Logs {
			log := decoder.IndexLog{Log: uint64(l.Log), Attachment: uint64(l.Attachment)}
			for _, r := range l.Rows {
				log.Rows = append(log.Rows, decoder.Row{
					N: r.N, Lost: r.Lost, First: uint64(r.First), Count: r.Count, Offset: uint64(r.Offset), Length: uint64(r.Length),
					TimeMin: int64(r.TimeMin), TimeMax: int64(r.TimeMax), Job: decoder.Job(r.Job), RecordTime: boundInSecond(r.RecordTime),
					Origin: decoder.Origin(r.Origin),
				})
			}
			o.Index.Logs = append(o.Index.Logs, log)
		}
	}
	return o
}

func boundInSecond(b fragment.TimeBound) decoder.Bound {
	if b == 0 {
		return decoder.Bound{}
	}
	return decoder.Bound{Known: true, Millis: b.Millis()}
}

func statesInSecond(states []fragment.LogState) (all []decoder.State) {
	for _, s := range states {
		x := decoder.State{Log: uint64(s.Log), Attachment: uint64(s.Attachment), End: uint64(s.End), Time: int64(s.Time), Dropped: uint64(s.Dropped)}
		for _, p := range s.Producers {
			y := decoder.Producer{ID: uint64(p.ID), Name: p.Name, Epoch: uint64(p.Epoch), Last: p.Last, Lowest: p.Lowest, Time: int64(p.Time), Deep: p.DeepPipeline}
			for _, b := range p.Batches {
				y.Stored = append(y.Stored, decoder.Stored{First: b.First, Count: uint64(b.Count), From: uint64(b.From), Time: int64(b.Time), Sum: b.Sum})
			}
			x.Producers = append(x.Producers, y)
		}
		for _, id := range s.Deleted {
			x.Deleted = append(x.Deleted, uint64(id))
		}
		for _, step := range s.RecordTimes {
			x.Steps = append(x.Steps, decoder.Step{End: uint64(step.End), Millis: step.Bound.Millis()})
		}
		if k := s.Kafka; k != nil {
			x.Kafka = &decoder.Kafka{Floor: uint64(k.Floor)}
			for _, p := range k.Producers {
				y := decoder.KafkaProducer{ID: uint64(p.ID), Epoch: uint64(p.Epoch)}
				for _, b := range p.Batches {
					y.Batches = append(y.Batches, decoder.KafkaBatch{Sequence: uint64(b.Sequence), Count: uint64(b.Count), From: uint64(b.From), Time: int64(b.Time)})
				}
				x.Kafka.Producers = append(x.Kafka.Producers, y)
			}
		}
		if t := s.Txns; t != nil {
			x.Txns = &decoder.Txns{Version: uint64(t.Version), Floor: uint64(t.Floor)}
			for _, o := range t.Open {
				x.Txns.Open = append(x.Txns.Open, decoder.OpenTxn{First: uint64(o.First), Producer: uint64(o.Producer), Epoch: uint64(o.Epoch), Serial: o.Serial, Time: int64(o.Time)})
			}
			for _, first := range t.Aborted {
				x.Txns.Aborted = append(x.Txns.Aborted, uint64(first))
			}
		}
		if t := s.Stream; t != nil {
			x.Stream = &decoder.Stream{Version: t.Version, Closed: t.Closed, Seq: t.Seq, Used: int64(t.Used), Floor: t.Floor}
			for _, p := range t.Producers {
				x.Stream.Producers = append(x.Stream.Producers, decoder.StreamProducer(p))
			}
		}
		all = append(all, x)
	}
	return all
}

func batchInSecond(t *testing.T, b fragment.Batch) decoder.Batch {
	x := decoder.Batch{
		LSN: uint64(b.From()), Time: int64(b.Time()), Count: uint32(b.Count()), Producer: uint64(b.Producer()), ProducerEpoch: uint64(b.ProducerEpoch()),
		FirstSequence: b.FirstSeq(), LowestSequence: b.LowestSeq(), Generation: uint64(b.Generation()),
	}
	entries, err := b.Entries()
	require.NoError(t, err)
	for e, ok := entries.Next(); ok; e, ok = entries.Next() {
		y := decoder.Entry{LSN: x.LSN + uint64(len(x.Entries)), Time: x.Time, Data: append([]byte{}, e.Data...)}
		if b.Sparse() {
			y.LSN, y.Time = uint64(entries.LSN()), int64(entries.Time())
		}
		for _, h := range e.Headers {
			y.Headers = append(y.Headers, decoder.Header{Key: h.Key, Value: append([]byte{}, h.Value...)})
		}
		y.Txn = decoder.Membership{First: uint64(b.Txn()), Marker: b.Marker(), Commits: b.Commits()}
		x.Entries = append(x.Entries, y)
	}
	require.NoError(t, entries.Err())
	return x
}

// TestSecondDecoder: a decoder written from the document says the same of any
// object, and refuses a damaged one.
func TestSecondDecoder(t *testing.T) {
	r := fragment.NewRand(t)
	objects := [][]byte{fragment.ReadHex(t, "testdata/records.hex")}
	for _, f := range fragment.Goldens(t) {
		objects = append(objects, fragment.Join(f.Object))
	}
	for range 40 {
		objects = append(objects, fragment.Join(fragment.RandomObject(t, r).Object))
	}
	for _, b := range objects {
		f, err := fragment.Decode(b)
		require.NoError(t, err)
		o, err := decoder.Decode(b)
		require.NoError(t, err)
		require.Equal(t, inSecond(t, f), o)
		for range 20 {
			bit := r.IntN(8 * len(b))
			b[bit/8] ^= 1 << (bit % 8)
			_, err := decoder.Decode(b)
			require.ErrorIs(t, err, decoder.ErrDamaged, "bit %d", bit)
			b[bit/8] ^= 1 << (bit % 8)
		}
	}
}

// TestSecondDecoderDecrypts: the document is enough to decrypt.
func TestSecondDecoderDecrypts(t *testing.T) {
	golden := fragment.ReadHex(t, "testdata/encrypted.hex")
	f, err := fragment.Decode(golden)
	require.NoError(t, err)
	for i, b := range f.Batches[0] {
		f.Batches[0][i], err = new(fragment.Decrypter).Decrypt(nil, b, 1, fragment.SecretKey)
		require.NoError(t, err)
	}
	o, err := decoder.DecodeWithKeys(golden, func([16]byte) []byte { return fragment.SecretKey })
	require.NoError(t, err)
	require.Equal(t, inSecond(t, f), o)
	_, err = decoder.DecodeWithKeys(golden, func([16]byte) []byte { return make([]byte, 32) })
	require.ErrorContains(t, err, "authentication")
	o, err = decoder.Decode(golden)
	require.NoError(t, err)
	require.True(t, o.Slices[0].Batches[0].Entries[0].Encrypted)
}

func forkInSecond(f *fragment.Fork) *decoder.Fork {
	if f == nil {
		return nil
	}
	x := &decoder.Fork{At: uint64(f.At), Time: int64(f.Time)}
	for _, a := range f.Ancestors {
		x.Ancestors = append(x.Ancestors, decoder.Ancestor{Log: uint64(a.Log), Name: a.Name})
	}
	for _, s := range f.Shared {
		x.Shared = append(x.Shared, decoder.SharedExtent{
			Log: uint64(s.Log), Epoch: uint64(s.Epoch), Attachment: uint64(s.Attachment), First: uint64(s.First), End: uint64(s.End),
		})
	}
	return x
}
