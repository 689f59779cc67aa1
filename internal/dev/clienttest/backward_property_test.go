package clienttest

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// seenRange is an entry or a loss that a read has returned.
type seenRange struct {
	From, To wpd.LSN
	Entry    string // empty: the LSNs are lost
}

// addSeen appends to a read's results. It joins adjacent losses, because reads may split those in different places.
func addSeen(all []seenRange, more ...seenRange) []seenRange {
	for _, x := range more {
		last := len(all) - 1
		bothLost := last >= 0 && x.Entry == "" && all[last].Entry == ""
		switch {
		case bothLost && all[last].To == x.From:
			all[last].To = x.To
		case bothLost && all[last].From == x.To:
			all[last].From = x.From
		default:
			all = append(all, x)
		}
	}
	return all
}

// within returns the part of a read's results that lies in [from, to).
func within(all []seenRange, from, to wpd.LSN) []seenRange {
	part := []seenRange{}
	for _, x := range all {
		x.From, x.To = max(x.From, from), min(x.To, to)
		if x.From < x.To {
			part = append(part, x)
		}
	}
	return part
}

// readAll returns the entries and the lost LSNs of a read in its order, and the reader's last position.
func readAll(t *testing.T, log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) (all []seenRange, next wpd.LSN) {
	t.Helper()
	r, err := log.Reader(t.Context(), from, append(opts, wpd.LargeValues(), wpd.AllowIncomplete(), wpd.OnWarning(func(error) {}))...)
	require.NoError(t, err)
	defer r.Close()
	all = []seenRange{}
	for {
		entries, err := r.NextBatch(t.Context())
		if err == io.EOF {
			return all, r.Position()
		}
		if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
			all = addSeen(all, seenRange{From: loss.From, To: loss.To})
			continue
		}
		require.NoError(t, err)
		for _, e := range entries {
			all = append(all, seenRange{e.LSN, e.LSN + 1, fmt.Sprint(e.Time.UnixMicro(), e.Headers, len(e.Data), crc32.ChecksumIEEE(e.Data))})
		}
	}
}

func reversed[T any](all []T) []T {
	all = slices.Clone(all)
	slices.Reverse(all)
	return all
}

// randomLog is a log with a random history.
type randomLog struct {
	*testing.T
	c         *kafkatest.Cluster
	rnd       *rand.Rand
	log       *wpd.Log
	names     []string // of the log and those that it is forked from
	compacted bool
}

func (l *randomLog) putSome() {
	changes := make([]string, 1+l.rnd.IntN(1+l.rnd.IntN(2)*1200))
	for i := range changes {
		changes[i] = fmt.Sprintf("k%d=%d", l.rnd.IntN(400), l.rnd.Int())
	}
	put(l.T, l.log, changes...)
}

// transaction puts other entries between those of a transaction, which it commits or aborts.
func (l *randomLog) transaction() {
	producer := l.c.Kafka(kgo.TransactionalID("x"))
	defer producer.Close()
	require.NoError(l, producer.BeginTransaction())
	for range 1 + l.rnd.IntN(3) {
		record := &kgo.Record{Topic: l.log.Name(), Key: fmt.Append(nil, "k", l.rnd.IntN(400)), Value: []byte("in a transaction")}
		require.NoError(l, producer.ProduceSync(l.Context(), record).FirstErr())
		put(l.T, l.log, "between=1")
	}
	require.NoError(l, producer.EndTransaction(l.Context(), l.rnd.IntN(2) == 0))
}

func (l *randomLog) value() {
	v := valueLog{Log: l.log, t: l.T}.withWriter()
	if l.rnd.IntN(3) == 0 {
		v.abandon()
	} else {
		v.appendValue(io.MultiReader(v.halves(func() { put(l.T, l.log, "inside=1") }), bytes.NewReader(randomBytes(l.rnd.IntN(9000)))))
	}
	require.NoError(l, v.w.Close())
}

func (l *randomLog) step() {
	info, err := l.log.Info(l.Context())
	require.NoError(l, err)
	switch n := l.rnd.IntN(20); {
	case n < 4:
		l.transaction()
	case n < 8 && !l.compacted:
		l.value()
	case n < 10:
		_, err = l.c.Client().RunGC(l.Context())
	case n == 10 && info.Tail > 1:
		require.NoError(l, l.log.WaitUploaded(l.Context(), info.Tail-1))
		l.names = append(l.names, fmt.Sprint("fork", len(l.names)))
		l.log, err = l.log.Fork(l.Context(), l.names[len(l.names)-1], wpd.ForkOptions{})
	case n == 11:
		err = l.log.Trim(l.Context(), info.First+(info.Tail-info.First)/4)
		if errors.As(err, new(*wpd.HeldError)) {
			err = nil
		}
	default:
		l.putSome()
	}
	require.NoError(l, err)
}

// loseObjects deletes some fragments and packs, and empties the caches.
func (l *randomLog) loseObjects() {
	l.c.Stop(l.c.All()...)
	var keys []string
	for key, err := range l.c.Store.List(l.Context(), "", "") {
		require.NoError(l, err)
		_, n, notOfChain := fragment.ParseChainKey(key)
		if notOfChain == nil && n > 0 || strings.HasPrefix(key, "packs/") {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		object, _, err := l.c.Store.ReadRange(l.Context(), key, 0, fragment.ObjectBytesMax)
		require.NoError(l, err)
		hasEntries := bytes.Contains(object, []byte("between")) || len(object) > 4000
		if hasEntries && l.rnd.IntN(4) == 0 {
			require.NoError(l, l.c.Store.Delete(l.Context(), key))
		}
	}
	l.c.Start(l.c.All()...)
	l.c.AwaitReady()
}

// check compares backward reads of a log with a forward one.
func (l *randomLog) check(client *wpd.Client, name string, where wpd.ReadOption) {
	log, err := client.Log(l.Context(), name)
	require.NoError(l, err)
	want, tail := readAll(l.T, log, wpd.Earliest, where)
	l.Logf("%s has %d entries and %d losses before LSN %d", name, len(withoutLost(want)), len(want)-len(withoutLost(want)), tail)
	got, first := readAll(l.T, log, wpd.Tail, wpd.Backward(), where)
	require.Equal(l, reversed(want), got, name)

	paged := []seenRange{}
	for from := wpd.Tail; ; {
		limit := 1 + l.rnd.IntN(1+l.rnd.IntN(2)*900+9)
		page, next := readAll(l.T, log, from, wpd.Backward(), wpd.Limit(uint64(limit)), where)
		paged = addSeen(paged, page...)
		from = wpd.From(next)
		if entries := len(withoutLost(page)); entries != limit {
			require.Less(l, entries, limit)
			break
		}
	}
	require.Equal(l, got, paged, "pages of %s", name)

	from := first + wpd.LSN(l.rnd.Uint64N(uint64(tail-first)+1))
	to := from + wpd.LSN(l.rnd.Uint64N(uint64(tail-from)+1))
	part := within(got, from, to)
	got, _ = readAll(l.T, log, wpd.From(to), wpd.Backward(), wpd.To(from), where)
	require.Equal(l, part, got, "[%d, %d) of %s", from, to, name)

	if len(withoutLost(want)) == len(want) {
		n := 1 + l.rnd.IntN(60)
		got, _ = readAll(l.T, log, wpd.Last(uint64(n)), where)
		require.Equal(l, want[max(len(want)-n, 0):], got, "the last %d of %s", n, name)
	}
}

func withoutLost(all []seenRange) []seenRange {
	return slices.DeleteFunc(slices.Clone(all), func(x seenRange) bool { return x.Entry == "" })
}

func (l *randomLog) checkAll() {
	for _, name := range l.names {
		n := l.rnd.IntN(len(l.c.All()))
		l.check(l.c.Node(n).Client(), name, wpd.Where(""))
		l.check(l.c.Client(), name, wpd.Where([]string{"", "true"}[l.rnd.IntN(2)]))
	}
}

func TestBackwardIsForwardReversed(t *testing.T) {
	for seed := range uint64(testenv.Pick(4, 64)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				config := smallEntries
				config.Compaction.Enabled = seed%2 == 1
				if config.Compaction.Enabled {
					config.Compaction.DirtyRatio = forgetful.DirtyRatio
				}
				nodes := 1
				if seed%4 >= 2 {
					nodes = 3
					config.Durability = wpd.DurabilityJournal
				}
				config.Encrypt = seed%3 == 0
				c := kafkatest.Start(t, nodes, nil, testcluster.WithEncryption())
				log, err := c.Client().Create(t.Context(), "t", config)
				require.NoError(t, err)
				l := &randomLog{T: t, c: c, rnd: rand.New(rand.NewPCG(seed, 1)), log: log, names: []string{"t"}, compacted: config.Compaction.Enabled}
				for range 30 {
					l.step()
				}
				l.checkAll()
				time.Sleep(time.Second)
				l.loseObjects()
				l.checkAll()
			})
		})
	}
}
