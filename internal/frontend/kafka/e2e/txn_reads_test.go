package e2e

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// consume does with a Fetch response what a consumer at an offset does.
func consume(data []byte, offset int64) (values []string, next int64) {
	for len(data) > 0 {
		n := 12 + binary.BigEndian.Uint32(data[8:])
		all, attributes, err := recordtest.Decode(data[:n])
		for _, r := range must(all, err) {
			if r.Offset >= offset && attributes[0]&0x20 == 0 {
				values = append(values, string(r.Value))
			}
			offset = max(offset, r.Offset+1)
		}
		data = data[n:]
	}
	return values, offset
}

// history is partition 0 as it was written, from LSN 1 on.
type history []*slot

type slot struct {
	value   string // empty: a marker
	visible int    // once the log has this LSN; 0: never
}

// between returns what a reader gets of the LSNs [from, to) if the log ends at to.
func (h history) between(from, to int) (values []string) {
	for _, s := range h[from-1 : to-1] {
		if s.visible != 0 && s.visible < to {
			values = append(values, s.value)
		}
	}
	return values
}

// interleave has three producers and a plain one write to partition 0, until so many transactions are aborted.
func (w *world) interleave(aborts int) (h history) {
	random, log := rand.New(rand.NewPCG(1, uint64(aborts))), w.log("t~0")
	producers, open := []*producer{w.producer("a", 1), w.producer("b", 2), w.producer("c", 2)}, map[int][]*slot{}
	add := func() *slot {
		h = append(h, &slot{value: fmt.Sprintf("%c%d", 'a'+random.IntN(4), len(h)+1)})
		return h[len(h)-1]
	}
	for aborts > 0 || len(open) > 0 {
		switch i := random.IntN(7) / 2; {
		case i == 3:
			s := add()
			s.visible = len(h)
			must(ask(w, kafkatest.ProduceRequest("t", 0, recordtest.Encode(0, recordtest.Values(s.value)...)), produceCode))
		case open[i] != nil && random.IntN(3) > 0:
			commit := random.IntN(3) == 0
			w.ok(producers[i].end(commit))
			h = append(h, &slot{})
			must(log.Tail(w.Context(), wpd.AtLeast(wpd.LSN(len(h)))))
			if !commit {
				aborts, open[i] = aborts-1, nil
			}
			for _, s := range open[i] {
				s.visible = len(h)
			}
			delete(open, i)
		case aborts > 0:
			first, other := add(), add()
			open[i] = append(open[i], first, other)
			w.ok(producers[i].send(0, first.value, other.value))
		}
	}
	return h
}

func TestFetchFromEveryOffsetWithEveryLimit(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		h, conn := w.interleave(4), w.Conn(0)
		w.ok(w.producer("open", 2).send(0, "open"))
		for from := range len(h) + 1 {
			var written []string
			for _, s := range h[from:] {
				written = append(written, strings.Fields(s.value)...)
			}
			for isolation, want := range [][]string{append(written, "open"), h.between(from+1, len(h)+1)} {
				for _, limit := range []int32{1, 160, 250, 1 << 20} {
					var got, values []string
					offset := int64(from)
					for more := true; more; got = append(got, values...) {
						req := kafkatest.FetchRequest("t", 0, offset)
						req.IsolationLevel, req.Topics[0].Partitions[0].PartitionMaxBytes = int8(isolation), limit
						p := kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0].Partitions[0]
						require.EqualValues(w, len(h), p.LastStableOffset)
						values, offset = consume(p.RecordBatches, offset)
						more = len(p.RecordBatches) > 0
					}
					require.Equal(w, want, got, "from %d, isolation %d, limit %d", from, isolation, limit)
					require.EqualValues(w, len(h)+1-isolation, offset)
				}
			}
		}
	})
}

// The log's state has forgotten the first aborts, and a fork's knows none.
func TestStateAndLookaheadAgree(t *testing.T) {
	t.Parallel()
	inWorld(t, 2, nil, func(w *world) {
		h, ctx := w.interleave(90), w.Context()
		check := func(name string, first, end int) {
			want := h.between(first, end)
			last := strings.Join(want[max(0, len(want)-3):], " ")
			for _, i := range w.All() {
				log := must(w.Node(i).Client().Log(ctx, name))
				require.Equal(w, strings.Join(want, " "), w.read(log, wpd.Earliest, wpd.Linearizable()), name)
				require.Equal(w, last, w.read(log, wpd.Last(3)), name)
				for from := first; from < end; from += testenv.Pick(17, 1) {
					some := h.between(from, end)
					require.Equal(w, strings.Join(some[:min(2, len(some))], " "), w.read(log, wpd.From(wpd.LSN(from)), wpd.Limit(2)), "%s from %d", name, from)
				}
			}
			require.Equal(w, strings.Join(want, " "), w.offline(w.bucket(), name, offline.ReadOptions{}), name)
			require.Equal(w, last, w.offline(w.bucket(), name, offline.ReadOptions{Last: 3}), name)
			require.Equal(w, want, decoded(w.bucket())[name], name)
		}
		check("t~0", 1, len(h)+1)
		// The fork points lie before the marker of a committed transaction, and inside of its batch.
		inside := 60 + slices.IndexFunc(h[60:], func(s *slot) bool { return s.visible > 0 && h[s.visible-1].value == "" })
		fork := must(w.log("t~0").Fork(ctx, "fork", wpd.ForkOptions{At: wpd.LSN(h[inside].visible)}))
		must(fork.Fork(ctx, "second", wpd.ForkOptions{At: wpd.LSN(inside + 2)}))
		w.ok(w.log("t~0").Trim(ctx, wpd.LSN(inside+2)))
		must(w.Client().RunGC(ctx))
		check("t~0", inside+2, len(h)+1)
		check("fork", 1, h[inside].visible)
		check("second", 1, inside+2)

		want := w.committed("fork") + " own"
		must(w.Client().AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: fork, Entries: []wpd.Entry{{Data: []byte("own")}}}}}))
		must(fork.Fork(ctx, "third", wpd.ForkOptions{}))
		require.Equal(w, []string{want, want}, []string{w.committed("fork"), w.committed("third")})
	})
}

func TestLostMarkerIsNeverGuessed(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("x", 2)
		w.ok(p.send(0, "aborted"), p.end(false))
		require.Empty(w, w.committed("t~0"))
		marker := slices.Max(w.bucket().Keys("chains/"))
		w.ok(p.send(0, "a"), p.end(true))
		must(w.log("t~0").Fork(w.Context(), "fork", wpd.ForkOptions{}))
		w.move(0, "fork")
		w.ok(p.init(), w.bucket().Delete(w.Context(), marker))
		w.kill(0)
		for name, want := range map[string]string{"t~0": "lost a", "fork": "lost lost a"} { // only the source's state has the outcome
			require.Equal(w, want, w.committed(name))
			require.Equal(w, want, w.offline(w.bucket(), name, offline.ReadOptions{}))
		}
	})
}

func TestOnlyCommittedEntriesReplaceOthers(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		must(ask(w, &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10_000, TopicNames: []string{"t"}}, func(r *kmsg.DeleteTopicsResponse) int16 { return r.Topics[0].ErrorCode }))
		w.CreateTopic("t", 2, "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0")
		p, open := w.producer("x", 2), w.producer("open", 2)
		clean := func(logs int, want string) {
			w.Helper()
			time.Sleep(time.Second)
			require.EqualValues(w, logs, must(w.Client().RunGC(w.Context())).CleanedLogs)
			require.Equal(w, want, w.read(w.log("t~0"), wpd.Earliest, wpd.AllowStale()))
			require.Equal(w, want, w.read(w.log("t~0"), wpd.Last(2), wpd.AllowStale()))
			require.Equal(w, want, w.offline(w.bucket(), "t~0", offline.ReadOptions{Last: 2}))
		}
		w.ok(p.send(0, "a0"), p.end(false))
		clean(0, "")
		w.ok(p.send(0, "a1", "a2", "b1"), p.end(true), p.send(0, "a3"), p.end(false), open.send(0, "b2"), p.send(0, "a4"), p.end(true))
		clean(1, "a2 b1")
		clean(0, "a2 b1")
		_, err := w.log("t~0").Fork(w.Context(), "fork", wpd.ForkOptions{At: 6})
		require.ErrorContains(w, err, "fork it at LSN 7")
		w.ok(open.end(false))
		clean(1, "b1 a4")
	})
}

func TestRetentionSparesOpenTransactions(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		must(ask(w, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("1000")}},
		}}}, func(r *kmsg.AlterConfigsResponse) int16 { return r.Resources[0].ErrorCode }))
		p := w.producer("x", 2)
		w.ok(p.write(1), p.end(true), p.write(2))
		time.Sleep(3 * time.Second)
		must(w.Client().RunGC(w.Context()))
		w.ok(p.end(true))
		w.agree(2)
	})
}
