package e2e

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/console"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// topic is the topic "t" of a node.
type topic struct {
	t    *testing.T
	n    *node.Node
	logs console.BrowseLogs
	ids  []fragment.LogID
}

func createTopic(t *testing.T, n *node.Node, partitions int) *topic {
	x := &topic{t: t, n: n, logs: n.Logs()}
	x.set(n.Logs().Topics().Create(t.Context(), "t", partitions, topics.Config{}, false))
	return x
}

// withTopic uses fake time, in which records of different partitions can have the same append time.
func withTopic(t *testing.T, partitions int, test func(*testing.T, *topic)) {
	bubble.Test(t, func(t *testing.T) {
		n, err := node.Open(t.Context(), node.Config{Bucket: "mem://"})
		require.NoError(t, err)
		defer func() { require.NoError(t, n.Close()) }()
		test(t, createTopic(t, n, partitions))
	})
}

func (x *topic) set(info *topics.Topic, err error) {
	require.NoError(x.t, err)
	x.ids = nil
	for _, p := range info.Partitions {
		x.ids = append(x.ids, p.Log)
	}
}

func (x *topic) append(partition int, entries ...wpd.Entry) {
	log, err := x.n.Client().Log(x.t.Context(), fmt.Sprint("t~", partition))
	require.NoError(x.t, err)
	w, err := log.Writer(x.t.Context())
	require.NoError(x.t, err)
	_, err = w.AppendBatch(x.t.Context(), entries)
	require.NoError(x.t, err)
	require.NoError(x.t, w.Close())
}

func keyed(key, value string) wpd.Entry {
	return wpd.Entry{Data: []byte(value), Headers: []wpd.Header{{Key: "kafka.key", Value: []byte(key)}}}
}

func inOrder(a, b console.BrowsePosition) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.LSN, b.LSN))
}

func (x *topic) read(q console.BrowseQuery) *console.BrowsePage {
	page, err := console.Browse(x.t.Context(), x.logs, x.ids, q, time.Hour)
	require.NoError(x.t, err)
	require.Empty(x.t, page.Rest)
	return page
}

func recordValues(records []*console.BrowseRecord) (all []string) {
	for _, r := range records {
		all = append(all, string(r.Data))
	}
	return all
}

// turnPages returns the records of all pages, the oldest first.
func (x *topic) turnPages(q console.BrowseQuery) (all []*console.BrowseRecord) {
	for {
		page := x.read(q)
		if all = append(all, page.Records...); page.Cutoff == nil {
			break
		}
		if q.At = new(all[len(all)-1].BrowsePosition); !q.Backward {
			q.At.LSN++
		}
	}
	if q.Backward {
		slices.Reverse(all)
	}
	require.True(x.t, slices.IsSortedFunc(all, func(a, b *console.BrowseRecord) int { return inOrder(a.BrowsePosition, b.BrowsePosition) }))
	return all
}

func TestPagesHaveEachRecordOnce(t *testing.T) {
	withTopic(t, 40, func(t *testing.T, x *topic) {
		random := rand.New(rand.NewPCG(1, 2))
		var all []string
		byKey := map[string][]string{}
		for range 70 {
			var batch []wpd.Entry
			for range 1 + random.IntN(25) {
				key, value := []string{"", "a", "ab", "\xff\x00"}[random.IntN(4)], fmt.Sprint(len(all))
				batch, all, byKey[key] = append(batch, keyed(key, value)), append(all, value), append(byKey[key], value)
			}
			x.append(random.IntN(40), batch...)
			time.Sleep(time.Duration(random.IntN(8)/7) * time.Second)
		}
		for _, p := range []int{0, 17, 39} {
			x.append(p, keyed("rare", "rare"))
			all = append(all, "rare")
		}
		x.append(3, wpd.Entry{Data: []byte("no key")})
		require.Equal(t, []string{"300"}, recordValues(x.turnPages(console.BrowseQuery{Where: `text == "300"`})))
		for _, backward := range []bool{false, true} {
			require.ElementsMatch(t, append(all, "no key"), recordValues(x.turnPages(console.BrowseQuery{Backward: backward})))
			for key, want := range byKey {
				require.ElementsMatch(t, want, recordValues(x.turnPages(console.BrowseQuery{Backward: backward, Key: []byte(key)})), "key %q", key)
			}

			// Without time, each call makes the least progress, and the calls together scan everything once.
			var found []string
			var scanned, calls uint64
			for q := (console.BrowseQuery{Backward: backward, Key: []byte("rare")}); calls == 0 || len(q.Rest) > 0; calls++ {
				page, err := console.Browse(t.Context(), x.logs, x.ids, q, 0)
				require.NoError(t, err)
				q.Rest, found, scanned = page.Rest, append(found, recordValues(page.Records)...), scanned+page.Counts.Scanned
			}
			require.Greater(t, calls, uint64(10))
			require.EqualValues(t, len(all)+1, scanned)
			require.Len(t, found, 3)
		}
	})
}

func TestPagesOfLargeRecords(t *testing.T) {
	withTopic(t, 2, func(t *testing.T, x *topic) {
		for i := range 6 {
			x.append(i%2, keyed("large", strings.Repeat("x", 1_000_000)), keyed("small", ""))
		}
		require.LessOrEqual(t, x.read(console.BrowseQuery{}).Bytes(), 4<<20)
		require.Len(t, x.turnPages(console.BrowseQuery{Backward: true}), 12)
	})
}

// lossyLogs has lost LSN 1 of each log.
type lossyLogs struct{ console.BrowseLogs }

func (l lossyLogs) Read(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	if r.From == api.FromLSN && r.Value == 1 {
		return nil, &api.DataLossError{Log: r.Log, From: 1, To: 2}
	}
	return l.BrowseLogs.Read(ctx, r)
}

func TestLiveRecords(t *testing.T) {
	withTopic(t, 2, func(t *testing.T, x *topic) {
		x.append(0, keyed("k", "old"))
		page := x.read(console.BrowseQuery{Backward: true})
		poll := func() []string {
			page = x.read(console.BrowseQuery{Backward: true, Since: page.Ends})
			return recordValues(page.Records)
		}
		require.Empty(t, poll())

		x.set(x.n.Logs().Topics().Grow(t.Context(), "t", 3, false))
		x.append(2, keyed("k", "added"))
		require.Equal(t, []string{"added"}, poll())

		x.append(0, append(make([]wpd.Entry, 50), keyed("k", "kept"))...)
		require.NoError(t, x.n.Logs().Trim(t.Context(), logservice.Trim{Log: x.ids[0], Before: 52}))
		require.Equal(t, []string{"kept"}, poll())
		require.Equal(t, []console.BrowseGap{{BrowseRange: console.BrowseRange{From: 2, To: 52}}}, page.Gaps)
		require.Empty(t, x.read(console.BrowseQuery{}).Gaps, "a new page begins at what is left")

		x.logs = lossyLogs{x.logs}
		x.append(1, keyed("k", "lost"), keyed("k", "after"))
		require.Equal(t, []string{"after"}, poll())
		require.Equal(t, []console.BrowseGap{{BrowseRange: console.BrowseRange{Partition: 1, From: 1, To: 2}, Lost: true}}, page.Gaps)

		x.append(1, make([]wpd.Entry, 150)...)
		require.Len(t, poll(), 100)
		require.EqualValues(t, 52, page.Cutoff.LSN, "the page tells that more has arrived")
	})
}

func TestTopicRecordsCall(t *testing.T) {
	w := open(t, node.Config{Auth: withTokens(t)})
	x := createTopic(t, w.Node, 2)
	x.append(1, keyed("", ""), wpd.Entry{})
	id := x.ids[0]
	call := func(code int, token, topic, more string) object {
		return w.call(code, token, "console/TopicRecords", fmt.Sprintf(`{"topic":%q,"id":"%d"%s}`, topic, id, more))
	}
	reader := w.token("reader", wpd.TokenConfig{}, "read:t")
	require.Len(t, call(200, reader, "t", "").at("records"), 2)
	require.Len(t, call(200, reader, "t", `,"where":"size(headers) == 0"`).at("records"), 2, "a key is no header")
	found := call(200, reader, "t", `,"key":""`)
	require.Len(t, found.at("records"), 1)
	require.Equal(t, "", found.at("records", 0, "data"))

	call(401, "", "t", "")
	other := w.token("other", wpd.TokenConfig{}, "append:t", "read:u")
	call(403, other, "t", "")
	call(404, other, "u", "")
	for _, bad := range []string{`,"partition":2`, `,"rest":[{"partition":-1}]`, `,"where":"1 +"`, `,"incarnation":"99"`} {
		call(400, reader, "t", bad)
	}
	w.change(403, reader, "wpd.log.v1.TopicService/DeleteTopic", `{"name":"t"}`)
	w.change(200, root, "wpd.log.v1.TopicService/DeleteTopic", `{"name":"t"}`)
	createTopic(t, w.Node, 2)
	call(404, reader, "t", "")
}

func TestRecordsOfTransactions(t *testing.T) {
	var c node.Config
	c.Kafka.Listen = "127.0.0.1:0"
	w := open(t, c)
	x := createTopic(t, w.Node, 2)
	producer, err := kgo.NewClient(kgo.SeedBrokers(w.KafkaAddr().String()), kgo.TransactionalID("x"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	defer producer.Close()
	begin := func(value string) {
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
	}
	begin("aborted")
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	begin("late")
	x.append(0, keyed("k", "behind"))
	x.append(1, keyed("k", "beside"))
	page := x.read(console.BrowseQuery{Backward: true})
	require.Equal(t, []string{"beside"}, recordValues(page.Records))
	require.EqualValues(t, 2, page.Undecided)

	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	since := console.BrowseQuery{Backward: true, Since: page.Ends}
	require.Eventually(t, func() bool { return x.read(since).Undecided == 0 }, time.Minute, 10*time.Millisecond)
	require.Equal(t, []string{"behind", "late"}, recordValues(x.read(since).Records))
}
