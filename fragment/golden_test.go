package fragment

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "write the golden files anew")

// goldenHead is the header of every golden object.
func goldenHead(k Kind, n uint64) Head {
	return Head{
		Kind: k, Epoch: 0x2a, N: n, Nonce: Nonce([]byte("nonce of a boot!")), Durable: n - min(n, 3),
		Cluster: ClusterID([]byte("cluster as UUID!")), Incarnation: 1, Applied: 77, Time: 1_790_000_000_123_456,
	}
}

// goldenBatches are those of the golden fragment, by log; all but the
// compressed ones encode to the same bytes for ever.
func goldenBatches(t testing.TB) map[LogID][]Batch {
	const time = 1_790_000_000_000_000
	stamp := func(log LogID, from LSN, at Micros, b Batch) Batch {
		b.Stamp(Stamp{Log: log, Attachment: Attachment(log) + 10, Epoch: 0x2a, From: from, Time: at})
		return b
	}
	meta := func(p ProducerID, first, lowest uint64, c Codec) BatchMeta {
		return BatchMeta{Producer: p, ProducerEpoch: 2, FirstSeq: first, LowestSeq: lowest, Generation: Generation(p & 1), Codec: c}
	}
	text := []byte(strings.Repeat("the same words again and again, ", 10))
	return map[LogID][]Batch{
		1: {
			stamp(1, 1, time, makeBatch(t, meta(11<<32|1, 1, 1, CodecNone), item{data: []byte("first")})),
			stamp(1, 2, time+5, makeBatch(t, meta(11<<32|1, 2, 1, CodecNone), item{data: []byte("second")}, item{},
				item{headers: []Header{{Key: "type", Value: []byte("order")}, {Key: "type"}, {Value: []byte{0, 0xff}}}, data: []byte("with headers")})),
		},
		2: {stamp(2, 100, time+2, makeBatch(t, meta(7, 40, 38, CodecS2), item{data: text}, item{data: text}))},
		900: {
			stamp(900, 1<<33, time+1, makeBatch(t, meta(900, 1, 1, CodecZstd), item{headers: []Header{{Key: "k", Value: []byte("v")}}, data: text})),
			stamp(900, 1<<33+1, time+1, makeBatch(t, meta(901, 1, 0, CodecNone), item{data: make([]byte, 300)})),
		},
	}
}

func goldenStates(t testing.TB) []LogState {
	anonymous := ProducerState{ID: 11<<32 | 1}
	named := ProducerState{ID: 7, Name: "billing"}
	for _, b := range goldenBatches(t)[1] {
		anonymous.Remember(b)
	}
	named.Remember(goldenBatches(t)[2][0])
	named.Batches[0].Sum = 0x12345678 // that of a compressed batch may change
	return []LogState{
		{Log: 1, Attachment: 11, End: 5, Time: anonymous.Time, Dropped: 10<<32 | 9, Producers: []ProducerState{{ID: 5, Name: "idle", Epoch: 4, Last: 9, Lowest: 10}, anonymous}},
		{Log: 2, Attachment: 12, End: 102, Time: named.Time, Producers: []ProducerState{named}},
		{Log: 900, Attachment: 910, End: 1<<33 + 2, Time: named.Time - 1},
	}
}

// goldens are the objects that testdata holds. The last checksums of the
// compressed batches depend on the version of the compressor.
func goldens(t testing.TB) map[string]Frozen {
	fragment := func(n uint64, d *Directory, logs ...LogID) Frozen {
		var b Builder
		for _, log := range logs {
			for _, batch := range goldenBatches(t)[log] {
				b.Add(log, batch, 0)
			}
		}
		b.Layout(d)
		second := b.order[0].batches[1] // a slice this small would have no points
		d.Slices[0].Points = []Point{{LSN: second.From(), Offset: uint32(b.order[0].batches[0].Len())}}
		return b.Freeze(goldenHead(KindFragment, n), d)
	}
	ends := []End{{1, 11, 1}, {2, 12, 100}, {3, 13, 1 << 40}}
	sum := &Index{From: 1, To: 65, Logs: []IndexLog{
		{1, 11, []Row{{N: 3, Offset: 112, Length: 500, First: 1, Count: 4, TimeMin: 1000, TimeMax: 2000}, {N: 4, Offset: 112, Length: 99, First: 5, Count: 1, TimeMin: 2000, TimeMax: 2000}}},
		{2, 12, []Row{{N: 64, Offset: 612, Length: 1 << 20, First: 100, Count: 2, TimeMin: 1500, TimeMax: 1500}}},
	}, States: goldenStates(t)}
	lost := &Index{From: 1, To: 10, Logs: []IndexLog{
		{1, 11, []Row{{N: 1, Offset: 112, Length: 500, First: 1, Count: 4, TimeMin: 1000, TimeMax: 2000}, {N: 2, First: 5, Count: 1 << 32, Lost: true}, {N: 9, Offset: 112, Length: 99, First: 5 + 1<<32, Count: 1, TimeMin: 3000, TimeMax: 3000}}},
		{1, 15, []Row{{N: 9, Offset: 300, Length: 200, First: 6 + 1<<32, Count: 10, TimeMin: 2500, TimeMax: 2600}}},
	}, States: goldenStates(t)[:2]}
	attached := []Attached{
		{Log: 1, Attachment: 11, Name: "orders", First: 1, Trim: 1},
		{Log: 2, Attachment: 12, Name: "a/b.c_d-e", EntryBytesMax: 8 << 20, Generation: 3, First: 100, Trim: 50},
	}
	job := Job{Incarnation: 1, Index: 77}
	var pack PackBuilder
	pack.Add(900, goldenBatches(t)[900][1], 0, Origin{})
	for _, b := range goldenBatches(t)[1] {
		pack.Add(1, b, 0, Origin{})
	}
	later := makeBatch(t, BatchMeta{Producer: 5, ProducerEpoch: 4, FirstSeq: 9, LowestSeq: 9}, item{data: []byte("behind a kept fragment")})
	later.Stamp(Stamp{Log: 1, Attachment: 11, Epoch: 0x2a, From: 50, Time: 1_790_000_000_000_009})
	pack.Add(1, later, 0, Origin{})
	compacted := &Index{From: 1, To: 10, Compacted: true, States: goldenStates(t)[:2], Objects: []IndexObject{
		{ID: ObjectID{N: 4}, Bytes: 1 << 22}, {ID: ObjectID{Job: job, N: 1}, Bytes: 900},
	}, Logs: []IndexLog{
		{1, 11, []Row{
			{Job: job, N: 1, Offset: 112, Length: 500, First: 1, Count: 4, TimeMin: 1000, TimeMax: 2000},
			{N: 4, Offset: 112, Length: 1 << 21, First: 5, Count: 40, TimeMin: 2000, TimeMax: 2500},
			{N: 5, First: 45, Count: 5, Lost: true},
			{Job: job, N: 1, Offset: 612, Length: 127, First: 50, Count: 1, TimeMin: 3000, TimeMax: 3000},
		}},
	}}
	streamed := goldenStates(t)
	streamed[1].Stream = &StreamState{Version: 300, Closed: 300, Seq: "0042", Used: 1_790_000_000_000_007, Producers: []StreamProducer{
		{Name: "checkout", Epoch: 2, Sequence: 17, Version: 298}, {Name: "billing", Version: 300},
	}}
	streams := &Directory{
		Attached: []Attached{attached[0], {Log: 2, Attachment: 12, Name: "s", First: 1, Trim: 1, Attributes: `{"type":"text/plain"}`}},
		States:   streamed, Index: &Index{From: 1, To: 65, States: streamed[1:]},
	}
	var transacted Builder
	member := makeBatch(t, BatchMeta{}, item{data: []byte("in a transaction")})
	member.SetTxn(300)
	for i, b := range []Batch{member, NewMarker(200, true, 0), NewMarker(250, false, 0)} {
		b.Stamp(Stamp{Log: 1, Attachment: 11, Epoch: 0x2a, From: 300 + LSN(i), Time: 2000})
		transacted.Add(1, b, 0)
	}
	txns := []LogState{{Log: 1, Attachment: 11, End: 303, Time: 2000, Txns: &TxnState{
		Version: 303, Open: []OpenTxn{{280, 19, 0, 7, 1000}, {300, 1 << 62, 32766, 1 << 50, 2000}}, Floor: 9, Aborted: []LSN{9, 250},
	}}}
	ended := &Directory{States: txns, Index: &Index{From: 1, To: 65, States: txns}}
	transacted.Layout(ended)
	crowded := goldenStates(t)
	crowded[0].Stream = &StreamState{Version: 1, Seq: "a"}
	crowded[1].Stream = &StreamState{Version: 300, Floor: 200, Producers: streamed[1].Stream.Producers}
	produced := goldenStates(t)
	produced[1].Kafka = &KafkaState{Floor: 7, Producers: []*KafkaProducer{
		{ID: 5, Batches: []KafkaBatch{{Count: 10_000, From: 7, Time: 2000}}},
		{ID: 1<<63 - 1, Epoch: 3, Batches: []KafkaBatch{{Sequence: 1<<31 - 2, Count: 5, From: 10_007, Time: 2500}, {Sequence: 3, Count: 1, From: 10_012, Time: 3000}}},
	}}
	kafka := &Directory{
		Attached: []Attached{attached[0], {Log: 2, Attachment: 12, Name: "t~1", First: 1, Trim: 1, Topic: &Topic{1, 300, `{"cleanup.policy":"compact"}`}}},
		States:   produced, Index: &Index{From: 1, To: 65, States: produced[1:]},
	}
	deleted := goldenStates(t)
	deleted[1].Deleted = []ProducerID{3, 12<<32 | 1}
	return map[string]Frozen{
		"times":     goldenTimes(t),
		"steps":     goldenSteps(t),
		"origins":   goldenOrigins(t),
		"imports":   goldenImports(t),
		"deleted":   {Object: Encode(goldenHead(KindFragment, 64), &Directory{States: deleted, Index: &Index{From: 1, To: 65, States: deleted[1:]}})},
		"deep":      {Object: Encode(goldenHead(KindFragment, 64), &Directory{States: goldenDeep(), Index: &Index{From: 1, To: 65, States: goldenDeep()[1:]}})},
		"kafka":     {Object: Encode(goldenHead(KindFragment, 64), kafka)},
		"floors":    {Object: Encode(goldenHead(KindFragment, 64), &Directory{States: crowded, Index: &Index{From: 1, To: 65, States: crowded[1:]}})},
		"streams":   {Object: Encode(goldenHead(KindFragment, 64), streams)},
		"pack":      pack.Freeze(goldenHead(KindPack, 1).Cluster, 0x2a, job, 1),
		"compacted": {Object: Encode(goldenHead(KindIndex, 10), &Directory{Index: compacted})},
		"fragment":  fragment(3, &Directory{PrevEnds: ends, Attached: attached, States: goldenStates(t)}, 1, 2, 900),
		"sum":       fragment(64, &Directory{Index: sum}, 1),
		"recovered": fragment(5, &Directory{States: goldenStates(t)[:1], Recovered: &Recovered{Node: "node-b-77aa", Boot: 300, Final: true}}, 1),
		"fork": {Object: Encode(goldenHead(KindFragment, 6), &Directory{Attached: []Attached{attached[0], {
			Log: 4, Attachment: 14, Name: "fork", First: 120, Trim: 60, Fork: &Fork{
				At: 120, Time: 3000, Ancestors: []Ancestor{{3, "source"}, {2, "deleted"}}, Shared: []SharedExtent{{2, 0x29, 9, 50, 101, KeyID{}}, {3, 0x2a, 13, 101, 120, KeyID{}}},
			},
		}}})},
		"transactions": transacted.Freeze(goldenHead(KindFragment, 64), ended),
		"cleaning": {Object: Encode(goldenHead(KindFragment, 6), &Directory{Attached: []Attached{attached[0], {
			Log: 3, Attachment: 13, Name: "table", First: 120, Trim: 7, Cleaning: &Cleaning{Settings: Compaction{true, 1000, 2000, 3000, 0.25}},
		}, {
			Log: 5, Attachment: 14, Name: "fork", First: 120, Trim: 7, Fork: &Fork{At: 120, Ancestors: []Ancestor{{3, "table"}}},
			Cleaning: &Cleaning{Base: &Base{
				Log: 4, Key: testKeyID, Directory: 2, Tail: 3, From: 5, Start: 7, To: 120, Dropped: 6, Entries: 9, Bytes: 400, Time: 90, Tombstones: 70, Appended: 80,
			}},
		}}})},
		"keys": {Object: Encode(goldenHead(KindFragment, 6), &Directory{Attached: []Attached{attached[0], {
			Log: 4, Attachment: 14, Name: "fork", First: 120, Trim: 60, Key: testKeyID, Fork: &Fork{
				At: 120, Time: 3000, Ancestors: []Ancestor{{3, "encrypted"}, {2, "plain"}},
				Shared: []SharedExtent{{2, 0x29, 9, 50, 101, KeyID{}}, {3, 0x2a, 13, 101, 120, KeyID([]byte("its source's key"))}},
			},
		}}})},
		"journals": {Object: Encode(goldenHead(KindOpening, 0), &Directory{
			Opening: &Opening{Node: "node-a-1f2e", Boot: 5, Window: 8, Type: OpeningJournal}, Journals: 1,
		})},
		"journal_buckets": {Object: Encode(goldenHead(KindOpening, 0), &Directory{
			Opening: &Opening{Node: "node-a-1f2e", Boot: 5, Window: 8, Type: OpeningJournal}, Journals: 2, Level: 8,
			JournalBuckets: []JournalBucket{{"FIRST234", "s3://a--use1-az4--x-s3?prefix=j/"}, {"second", ""}},
		})},
		"terms": {Object: Encode(goldenHead(KindFragment, 6), &Directory{Attached: []Attached{
			attached[0],
			{Log: 2, Attachment: 12, Name: "lowest", Generation: 0xffffffff_00000000, First: 1, Trim: 1, Term64: 1 << 32},
			{Log: 3, Attachment: 13, Name: "fits", Generation: 0xffffffff_00000001, First: 1, Trim: 1},
			{Log: 4, Attachment: 14, Name: "highest", Generation: 0xffffffff_00000007, First: 1, Trim: 1, Term64: 1<<64 - 1},
		}})},
		"level":   {Object: Encode(goldenHead(KindOpening, 0), &Directory{Opening: &Opening{Node: "node-a-1f2e", Boot: 5, Window: 8}, Level: 7})},
		"opening": {Object: Encode(goldenHead(KindOpening, 0), &Directory{Opening: &Opening{Node: "node-a-1f2e", Boot: 5, Window: 8}})},
		"seal":    {Object: Encode(goldenHead(KindSeal, 70), &Directory{Seal: &Seal{Node: "node-b-77aa", Boot: 300}})},
		"gap":     {Object: Encode(goldenHead(KindGap, 12), &Directory{Seal: &Seal{Node: "node-b-77aa", Boot: 300}})},
		"index":   {Object: Encode(goldenHead(KindIndex, 10), &Directory{Index: lost})},
	}
}

// TestGolden: the golden files decode to what they were made of, and encode to
// the same bytes. A compressor may change its mind: compressed batches are
// compared by their entries, and taken from the file.
func TestGolden(t *testing.T) {
	for name, want := range goldens(t) {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join("testdata", name)
			if *update {
				require.NoError(t, os.WriteFile(path+".hex", hexLines(object(want.Object)), 0o644))
				require.NoError(t, os.WriteFile(path+".txt", dump(t, want), 0o644))
			}
			golden := readHex(t, path+".hex")
			got, err := Decode(golden)
			require.NoError(t, err)
			for i, s := range got.Directory.Slices {
				require.Len(t, got.Batches[i], len(want.Batches[i]))
				for j, b := range got.Batches[i] {
					if b.Codec() == CodecNone {
						require.Equal(t, want.Batches[i][j].Bytes(), b.Bytes())
					}
					requireItems(t, walk(t, want.Batches[i][j]), walk(t, b))
				}
				require.Equal(t, s.End(), want.Directory.Slices[i].End())
			}
			again := Encode(got.Head, got.Directory)
			if name == "fragment" || name == "sum" || name == "recovered" || name == "transactions" || name == "imports" {
				again = rebuild(got).Object
			}
			if name == "pack" || name == "steps" || name == "times" {
				again = want.Object // it has no compressed batch
			}
			require.Equal(t, golden, object(again))
			if bytes.Equal(golden, object(want.Object)) {
				require.Empty(t, cmp.Diff(want.Directory, got.Directory))
				require.Empty(t, cmp.Diff(want.Head, got.Head, cmp.AllowUnexported(Head{})))
				text, err := os.ReadFile(path + ".txt")
				require.NoError(t, err)
				require.Equal(t, string(text), string(dump(t, got)))
			} else {
				require.Equal(t, "fragment", name, "only the golden fragment has compressed batches")
			}
		})
	}
}

// hexLines writes 32 bytes a line.
func hexLines(b []byte) []byte {
	var out bytes.Buffer
	for len(b) > 0 {
		n := min(32, len(b))
		fmt.Fprintf(&out, "%x\n", b[:n])
		b = b[n:]
	}
	return out.Bytes()
}

func readHex(t testing.TB, path string) []byte {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	b, err := hex.DecodeString(strings.ReplaceAll(string(text), "\n", ""))
	require.NoError(t, err)
	return b
}

// dump is the readable form of an object.
func dump(t testing.TB, f Frozen) []byte {
	var out bytes.Buffer
	h, d := f.Head, f.Directory
	fmt.Fprintf(&out, "%s epoch=%s n=%d nonce=%s durable=%d cluster=%s incarnation=%d applied=%d time=%d\n",
		h.Kind, h.Epoch, h.N, h.Nonce, h.Durable, h.Cluster, h.Incarnation, h.Applied, h.Time)
	fmt.Fprintf(&out, "bytes=%d directory=%d+%d header checksum=%08x\n", f.Size, h.dirOffset, h.dirLen, h.sum)
	if d.Opening != nil {
		fmt.Fprintf(&out, "opening %+v\n", *d.Opening)
	}
	if d.Level > 0 {
		fmt.Fprintf(&out, "level %d\n", d.Level)
	}
	if d.Journals > 0 {
		fmt.Fprintf(&out, "journals %d\n", d.Journals)
	}
	for _, b := range d.JournalBuckets {
		fmt.Fprintf(&out, "journal bucket %+v\n", b)
	}
	if d.Seal != nil {
		fmt.Fprintf(&out, "seal %+v\n", *d.Seal)
	}
	if d.Recovered != nil {
		fmt.Fprintf(&out, "recovered %+v\n", *d.Recovered)
	}
	for i, s := range d.Slices {
		fmt.Fprintln(&out, strings.NewReplacer(" Absent:0", "", " Steps:"+string(s.Steps), "").Replace(fmt.Sprintf("slice %+v", s)))
		for count, later := range RawSteps(s.Steps) {
			fmt.Fprintf(&out, "  step count=%d later=%d\n", count, later)
		}
		for _, b := range f.Batches[i] {
			fmt.Fprintf(&out, "  batch bytes=%d LSN=%d time=%d epoch=%d attachment=%d codec=%s count=%d raw=%d producer=%#x/%d seq=%d lowest=%d generation=%d payload=%08x\n",
				b.Len(), b.From(), b.Time(), b.Epoch(), b.Attachment(), b.Codec(), b.Count(), b.RawLen(), uint64(b.Producer()), b.ProducerEpoch(), b.FirstSeq(), b.LowestSeq(), b.Generation(), b.PayloadChecksum())
			for _, it := range walk(t, b) {
				fmt.Fprintf(&out, "    %q %q\n", it.headers, it.data)
			}
		}
	}
	for _, e := range d.PrevEnds {
		fmt.Fprintf(&out, "end before %+v\n", e)
	}
	for _, a := range d.Attached {
		fork, cleaning, imported := a.Fork, a.Cleaning, a.Import
		a.Fork, a.Cleaning, a.Import = nil, nil, nil
		fmt.Fprintln(&out, strings.NewReplacer(" Term64:0", "", " Import:<nil>", "", " Fork:<nil>", "", " Attributes: Topic:<nil>", "", " Topic:<nil>", "", " Key: Cleaning:<nil>", "", " Cleaning:<nil>", "",
			fmt.Sprintf("%p", a.Topic), fmt.Sprintf("%+v", a.Topic)[1:]).Replace(fmt.Sprintf("attached %+v", a)))
		if imported != nil {
			fmt.Fprintf(&out, "  import %+v\n", *imported)
		}
		if cleaning != nil {
			fmt.Fprintf(&out, "  cleaning %+v %+v\n", cleaning.Settings, cleaning.Base)
		}
		if fork != nil {
			fmt.Fprintln(&out, strings.ReplaceAll(fmt.Sprintf("  fork %+v", *fork), " Key:}", "}"))
		}
	}
	dumpStates(&out, d.States)
	if d.Index != nil {
		fmt.Fprintf(&out, "index [%d, %d)\n", d.Index.From, d.Index.To)
		for _, o := range d.Index.Objects {
			fmt.Fprintf(&out, "  keeps %+v\n", o)
		}
		for _, l := range d.Index.Logs {
			fmt.Fprintf(&out, "  log %d attachment %d\n", l.Log, l.Attachment)
			for _, r := range l.Rows {
				fmt.Fprintf(&out, "    %s\n", strings.Replace(fmt.Sprintf("%+v", r), " Job:{Incarnation:0 Index:0}", "", 1))
			}
		}
		for _, s := range d.Index.Dropped {
			fmt.Fprintf(&out, "  dropped %+v\n", s)
		}
		dumpStates(&out, d.Index.States)
	}
	return []byte(strings.NewReplacer(" RecordTime:none", "", " Origin:{First:0 Last:0}", "").Replace(out.String()))
}

func dumpStates(out *bytes.Buffer, states []LogState) {
	for _, s := range states {
		fmt.Fprintf(out, "state log=%d attachment=%d end=%d time=%d dropped=%#x\n", s.Log, s.Attachment, s.End, s.Time, uint64(s.Dropped))
		if s.Stream != nil {
			fmt.Fprintln(out, strings.Replace(fmt.Sprintf("  stream %+v", *s.Stream), " Floor:0}", "}", 1))
		}
		if s.Deleted != nil {
			fmt.Fprintf(out, "  deleted %#x\n", s.Deleted)
		}
		if s.RecordTimes != nil {
			fmt.Fprintf(out, "  record times %+v\n", s.RecordTimes)
		}
		if s.Txns != nil {
			fmt.Fprintf(out, "  transactions %+v\n", *s.Txns)
		}
		if s.Kafka != nil {
			fmt.Fprintf(out, "  kafka floor=%d\n", s.Kafka.Floor)
			for _, p := range s.Kafka.Producers {
				fmt.Fprintf(out, "    %+v\n", *p)
			}
		}
		for _, p := range s.Producers {
			fmt.Fprintf(out, "  producer %#x %q epoch=%d last=%d lowest=%d time=%d\n", uint64(p.ID), p.Name, p.Epoch, p.Last, p.Lowest, p.Time)
			for _, b := range p.Batches {
				fmt.Fprintf(out, "    %+v\n", b)
			}
		}
	}
}
