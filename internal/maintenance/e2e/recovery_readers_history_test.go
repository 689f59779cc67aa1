package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// historyKinds are what each history must contain.
var historyKinds = []string{
	"append", "commit", "abort", "forgotten abort", "trim", "fork", "fork of a fork", "fork inside a transaction",
	"restart", "kill", "cleaning", "encryption",
}

// history makes random changes to a cluster's logs, and keeps a model of them.
type history struct {
	*restoreWorld
	rand      *rand.Rand
	logs      []*modelLog
	producers []*modelProducer
	occurred  map[string]int // by kind
	written   int            // entries; it makes their data unique
}

type modelLog struct {
	name        string
	config      wpd.LogConfig
	isFork      bool
	first, tail wpd.LSN
	entries     []modelEntry // with the trimmed ones
}

type modelEntry struct {
	lsn       wpd.LSN
	key, data string
	txn       *modelTxn // nil: it is in none
}

type modelTxn struct {
	open, committed bool
	marker          wpd.LSN
}

type modelProducer struct {
	*kafkatest.TxnRequests
	log *modelLog // nil unless it has an open transaction
	txn *modelTxn
}

// newHistory creates a plain log and one that is compacted by key. One of them is encrypted.
func newHistory(w *restoreWorld, seed uint64) *history {
	h := &history{restoreWorld: w, rand: rand.New(rand.NewPCG(seed, 0)), occurred: map[string]int{}}
	plain := wpd.LogConfig{Encrypt: seed%2 == 0}
	table := wpd.LogConfig{Encrypt: !plain.Encrypt, Compaction: wpd.Compaction{Enabled: true, DirtyRatio: 0.01}}
	h.logs = []*modelLog{{name: "plain", config: plain, first: 1, tail: 1}, {name: "table", config: table, first: 1, tail: 1}}
	for _, l := range h.logs {
		w.create(l.name, l.config)
	}
	for _, id := range []string{"p", "q"} {
		h.producers = append(h.producers, &modelProducer{TxnRequests: w.producer(id)})
	}
	return h
}

// run takes random steps, at least so many, until each kind has occurred and a transaction is open.
func (h *history) run(steps int) {
	const stepsMax = 1000
	for n := 0; n < steps || len(h.missingKinds()) > 0; n++ {
		require.Less(h, n, stepsMax, "the history lacks %q", h.missingKinds())
		h.step()
		time.Sleep(time.Millisecond)
	}
}

func (h *history) missingKinds() []string {
	missing := slices.DeleteFunc(slices.Clone(historyKinds), func(kind string) bool { return h.occurred[kind] > 0 })
	if !slices.ContainsFunc(h.producers, func(p *modelProducer) bool { return p.log != nil }) {
		missing = append(missing, "open transaction")
	}
	return missing
}

func (h *history) step() {
	l := h.logs[h.rand.IntN(len(h.logs))]
	p := h.producers[h.rand.IntN(len(h.producers))]
	switch n := h.rand.IntN(100); {
	case n < 30:
		h.appendBatch(l)
	case n < 55:
		h.produce(p, l)
	case n < 72:
		h.end(p, h.rand.IntN(2) == 0)
	case n < 76:
		h.abortMany(p, l)
	case n < 81:
		h.trim(l)
	case n < 91:
		h.fork(l)
	case n < 95:
		h.collect()
	default:
		h.restart(h.rand.IntN(2) == 0)
	}
}

func (h *history) upTo(most wpd.LSN) wpd.LSN { return wpd.LSN(h.rand.Uint64N(uint64(most) + 1)) }

// add puts the next entry into a log's model.
func (h *history) add(l *modelLog, txn *modelTxn) modelEntry {
	h.written++
	e := modelEntry{lsn: l.tail, key: fmt.Sprint(h.rand.IntN(5)), data: fmt.Sprint("entry ", h.written), txn: txn}
	l.entries = append(l.entries, e)
	l.tail++
	if l.config.Encrypt {
		h.occurred["encryption"]++
	}
	return e
}

func (h *history) appendBatch(l *modelLog) {
	var entries []wpd.Entry
	for range 1 + h.rand.IntN(4) {
		e := h.add(l, nil)
		entries = append(entries, wpd.Keyed([]byte(e.key), []byte(e.data)))
	}
	writer := value(h.log(l.name).Writer(h.Context()))
	require.Equal(h, l.tail, value(writer.AppendBatch(h.Context(), entries)).To)
	require.NoError(h, writer.Close())
	h.occurred["append"]++
}

// produce adds an entry to a producer's transaction. If it has none, it begins one in l.
func (h *history) produce(p *modelProducer, l *modelLog) {
	if p.log == nil {
		p.log = l
		p.Topic = l.name
		p.txn = &modelTxn{open: true}
	}
	e := h.add(p.log, p.txn)
	request := p.Produce("", 0)
	records := &request.Topics[0].Partitions[0].Records
	var batch kmsg.RecordBatch
	require.NoError(h, batch.ReadFrom(*records))
	// A log that is compacted takes only records with a key.
	batch.Records = recordtest.Batch(0, recordtest.Record{Time: batch.FirstTimestamp, Key: []byte(e.key), Value: []byte(e.data)}).Records
	*records = recordtest.Seal(&batch)
	h.transact(p.TxnRequests, request)
}

// end ends a producer's transaction, if it has one, and waits for the marker.
func (h *history) end(p *modelProducer, commit bool) {
	l := p.log
	if l == nil {
		return
	}
	h.transact(p.TxnRequests, p.End(commit))
	*p.txn = modelTxn{committed: commit, marker: l.tail}
	p.log = nil
	l.tail++
	h.Await("the marker", func() bool { return h.info(l.name).Tail == l.tail })
	if commit {
		h.occurred["commit"]++
	} else {
		h.occurred["abort"]++
	}
}

// abortMany aborts more transactions than a log's state remembers, so that readers need the markers. It does so once.
func (h *history) abortMany(p *modelProducer, l *modelLog) {
	if h.occurred["forgotten abort"] > 0 {
		return
	}
	h.end(p, true)
	for range 66 {
		h.produce(p, l)
		h.end(p, false)
	}
	h.occurred["forgotten abort"]++
}

// trim drops up to a third of a log.
func (h *history) trim(l *modelLog) {
	before := l.first + h.upTo((l.tail-l.first)/3)
	if before == l.first {
		return
	}
	require.NoError(h, h.log(l.name).Trim(h.Context(), before))
	l.first = before
	h.occurred["trim"]++
}

// fork forks a log near its tail, where the open transactions are.
func (h *history) fork(source *modelLog) {
	lowest := max(source.first, h.info(source.name).Cleaning.To)
	at := source.tail - h.upTo(min(source.tail-lowest, 6))
	if at == source.first {
		return
	}
	l := &modelLog{name: fmt.Sprint("fork", len(h.logs)), config: source.config, isFork: true, first: source.first, tail: at}
	l.config.Encrypt = l.config.Encrypt || h.rand.IntN(2) == 0
	value(h.log(source.name).Fork(h.Context(), l.name, wpd.ForkOptions{At: at, Config: &l.config}))
	for _, e := range source.entries {
		if e.lsn >= at {
			break
		}
		if e.txn != nil && (e.txn.open || e.txn.marker >= at) {
			e.txn = &modelTxn{} // it is aborted in the fork
			h.occurred["fork inside a transaction"]++
		}
		l.entries = append(l.entries, e)
	}
	h.logs = append(h.logs, l)
	h.occurred["fork"]++
	if source.isFork {
		h.occurred["fork of a fork"]++
	}
}

// collect cleans the logs that are compacted by key, and compacts the chains.
func (h *history) collect() {
	value(h.Client().Service().RunGC(h.Context(), logservice.EmptyingCycle))
	if h.info("table").Cleaning.To > 0 {
		h.occurred["cleaning"]++
	}
}

func (h *history) restart(kill bool) {
	if kill {
		h.Kill(0)
		h.occurred["kill"]++
	} else {
		h.Stop(0)
		h.occurred["restart"]++
	}
	h.Start(0)
	h.AwaitReady()
	h.AwaitBrokers()
}

// visible returns the entries that a read gets if nothing is cleaned or lost. It ends at an open transaction.
func (l *modelLog) visible() (entries []modelEntry) {
	for _, e := range l.entries {
		switch {
		case e.lsn < l.first:
		case e.txn == nil || e.txn.committed:
			entries = append(entries, e)
		case e.txn.open:
			return entries
		}
	}
	return entries
}
