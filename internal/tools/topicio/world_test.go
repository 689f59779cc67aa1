package topicio_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// bufferSizes make a reader open a stream for each record, for each few, and only one for each partition.
var bufferSizes = []int{1, 20_000, 0}

// world is the topic "t" on a fake service and on fake time.
type world struct {
	*testing.T
	service    *fakeService
	client     *wpd.Client
	partitions []*fakeLog
}

// inWorld runs a script, which must leave no stream open.
func inWorld(t *testing.T, partitions int, script func(w *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{T: t, service: &fakeService{changed: make(chan struct{})}}
		w.client = wpd.NewClient(w.service)
		w.grow(partitions)
		script(w)
		require.Zero(t, w.service.streams, "streams are still open")
		require.NoError(t, w.client.Close())
	})
}

// withEachBuffer runs a script with a query for each of bufferSizes.
func withEachBuffer(t *testing.T, partitions int, script func(w *world, q topicio.Query)) {
	for _, size := range bufferSizes {
		t.Run(fmt.Sprint("buffer ", size), func(t *testing.T) {
			inWorld(t, partitions, func(w *world) { script(w, topicio.Query{BufferBytes: size}) })
		})
	}
}

func (w *world) grow(partitions int) {
	w.service.change(func() {
		for n := len(w.partitions); n < partitions; n++ {
			l := &fakeLog{name: fsm.PartitionName("t", n), first: 1, tail: 1}
			w.partitions = append(w.partitions, l)
			w.service.logs = append(w.service.logs, l)
		}
		w.partitions[0].partitions = partitions
	})
}

// change changes a partition.
func (w *world) change(n int, f func(*fakeLog)) { w.service.change(func() { f(w.partitions[n]) }) }

// store appends entries to a partition, all with the present time.
func (w *world) store(n int, entries ...fragment.Entry) {
	w.change(n, func(l *fakeLog) {
		for _, e := range entries {
			l.records = append(l.records, record{e, l.tail, fragment.Micros(time.Now().UnixMicro())})
			l.tail++
		}
	})
}

// append appends a record for each word, a millisecond after the record before it.
func (w *world) append(n int, words string) {
	for word := range strings.FieldsSeq(words) {
		time.Sleep(time.Millisecond)
		w.store(n, fragment.Entry{Data: []byte(word)})
	}
}

// clean removes records from a partition, as a cleaning does.
func (w *world) clean(n int, part api.CleanedPart, removed ...fragment.LSN) {
	w.change(n, func(l *fakeLog) {
		l.cleaned = part
		l.records = slices.DeleteFunc(l.records, func(r record) bool { return slices.Contains(removed, r.lsn) })
	})
}

func (w *world) open() *topicio.Topic {
	w.Helper()
	topic, err := topicio.Open(w.Context(), w.client, "t")
	require.NoError(w, err)
	return topic
}

func (w *world) reader(q topicio.Query) (*topicio.Reader, *output) {
	w.Helper()
	out := &output{}
	r, err := topicio.NewReader(w.Context(), w.open(), q, out)
	require.NoError(w, err)
	return r, out
}

// merge reads with a query, which must succeed.
func (w *world) merge(q topicio.Query) (*topicio.Reader, *output) {
	w.Helper()
	r, out := w.reader(q)
	require.NoError(w, r.Merge(w.Context()))
	return r, out
}

// output keeps the data of the records, and the text of each loss in their midst.
type output struct {
	encodeErr, recordsErr, lostErr error

	mu              sync.Mutex
	words           []string
	outages         int
	waiting, waited int // encoded bytes that are not written: now, and at most
}

func (o *output) Encode(dst *bytes.Buffer, _ int, e wpd.Entry) error {
	dst.Write(e.Data)
	dst.WriteByte(' ')
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting += len(e.Data) + 1
	o.waited = max(o.waited, o.waiting)
	return o.encodeErr
}

func (o *output) Records(b []byte, n int) error {
	words := strings.Fields(string(b))
	if len(words) != n {
		return fmt.Errorf("%d records are said to be %d", len(words), n)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.words = append(o.words, words...)
	o.waiting -= len(b)
	return o.recordsErr
}

func (o *output) Lost(err error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.words = append(o.words, "("+err.Error()+")")
	return o.lostErr
}

func (o *output) Unavailable(error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.outages++
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return strings.Join(o.words, " ")
}
