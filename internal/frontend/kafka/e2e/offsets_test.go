package e2e

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

const largestTimestamp = -3

// hit is an offset and its timestamp.
type hit [2]int64

var noHit = hit{-1, -1}

func search(t *testing.T, conn *kafkatest.Conn, topic string, at int64) hit {
	t.Helper()
	p := conn.Offset(topic, 0, at)
	require.NoError(t, kerr.ErrorForCode(p.ErrorCode))
	return hit{p.Offset, p.Timestamp}
}

func timed(times ...int64) []byte {
	all := make([]recordtest.Record, len(times))
	for i, at := range times {
		all[i].Time = at
	}
	return recordtest.Encode(0, all...)
}

func restart(c *kafkatest.Cluster) *kafkatest.Conn {
	c.Stop(0)
	c.Start(0)
	c.AwaitBrokers()
	return c.Conn(0)
}

func TestSpecialTimestamps(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		require.Equal(t, noHit, search(t, conn, "t", largestTimestamp), "no records")
		produce(t, conn, 0, timed(-1))
		require.Equal(t, noHit, search(t, conn, "t", largestTimestamp), "no timestamps")
		produce(t, conn, 0, timed(math.MaxInt64, 7, 9, 9))
		produce(t, conn, 0, timed(9, 8))
		require.Equal(t, hit{1, math.MaxInt64}, search(t, conn, "t", largestTimestamp))
		require.Equal(t, hit{1, math.MaxInt64}, search(t, conn, "t", math.MaxInt64))
		require.NoError(t, openLog(t, c, "t").Trim(t.Context(), 3))
		code := func(version int16, at int64) error {
			asked := kmsg.ListOffsetsRequestTopic{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: at}}}
			resp := kafkatest.Ask[*kmsg.ListOffsetsResponse](conn, &kmsg.ListOffsetsRequest{Version: version, Topics: []kmsg.ListOffsetsRequestTopic{asked}})
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		for _, x := range []struct {
			at    int64
			since int16
			want  hit
		}{{-3, 7, hit{3, 9}}, {-4, 8, hit{2, -1}}, {-5, 9, noHit}, {-6, 11, noHit}} {
			require.Equal(t, x.want, search(t, conn, "t", x.at), x.at)
			require.NoError(t, code(x.since, x.at))
			require.ErrorIs(t, code(x.since-1, x.at), kerr.UnsupportedVersion)
		}
		require.ErrorIs(t, code(11, -7), kerr.UnsupportedVersion)
	})
}

// searchModel changes logs at random, and compares searches with a look at every entry.
type searchModel struct {
	*kafkatest.Cluster
	t       *testing.T
	r       *rand.Rand
	names   []string
	history int64 // the timestamp that a mirror has reached
}

func (m *searchModel) timestamp(style int) int64 {
	now := time.Now().UnixMilli()
	if m.r.IntN(40) == 0 {
		return []int64{-1, 0, now + 1e9, now + 1e9, math.MaxInt64, math.MinInt64}[m.r.IntN(6)]
	}
	m.history += m.r.Int64N(3)
	return []int64{m.history, now - m.r.Int64N(1000), now + m.r.Int64N(100_000), m.r.Int64N(200)}[style]
}

// produce may store its batch twice, which does no harm to the model.
func (m *searchModel) produce(name string) {
	all, style := make([]recordtest.Record, 1+m.r.IntN(5)), m.r.IntN(4)
	for i := range all {
		all[i].Time = m.timestamp(style)
	}
	batch := recordtest.Encode([]int16{0, 2}[m.r.IntN(2)], all...)
	m.Await("a leader of "+name, func() bool {
		return slices.ContainsFunc(m.Up(), func(i int) bool {
			conn := m.Conn(i)
			defer conn.Close()
			_, err := conn.Produce(name, 0, batch)
			return err == nil
		})
	})
}

func (m *searchModel) appendEntries(log *wpd.Log) {
	all, style := make([]wpd.Entry, 1+m.r.IntN(4)), m.r.IntN(6)
	for i := range all {
		if all[i].Data = make([]byte, 100); style < 4 && m.r.IntN(5) > 0 {
			all[i].Headers = []wpd.Header{{Key: "kafka.time", Value: strconv.AppendInt(nil, m.timestamp(style), 10)}}
		}
	}
	w, err := log.Writer(m.t.Context(), wpd.Compress([]wpd.Codec{wpd.CodecNone, wpd.CodecS2}[m.r.IntN(2)]))
	require.NoError(m.t, err)
	_, err = w.AppendBatch(m.t.Context(), all)
	require.NoError(m.t, err)
	require.NoError(m.t, w.Close())
}

func (m *searchModel) records(log *wpd.Log) (all []hit) {
	for e, err := range log.Read(m.t.Context(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(m.t, err)
		at := e.Time.UnixMilli()
		if len(e.Headers) > 0 {
			at, err = strconv.ParseInt(string(e.Headers[0].Value), 10, 64)
			require.NoError(m.t, err)
		}
		all = append(all, hit{int64(e.LSN) - 1, at})
	}
	return all
}

func (m *searchModel) check(name string) {
	all := m.records(openLog(m.t, m.Cluster, name))
	conn := m.Conn(m.r.IntN(len(m.All())))
	defer conn.Close()
	largest, asked := noHit, []int64{0, time.Now().UnixMilli()}
	for _, x := range all {
		if x[1] > largest[1] {
			largest = x
		}
		if m.r.IntN(len(all)) < 5 {
			asked = append(asked, max(x[1], 0), max(x[1]+1, 0))
		}
	}
	require.Equal(m.t, largest, search(m.t, conn, name, largestTimestamp), "the largest of %s: %v", name, all)
	for _, at := range asked {
		want := noHit
		if i := slices.IndexFunc(all, func(x hit) bool { return x[1] >= at }); i >= 0 {
			want = all[i]
		}
		require.Equal(m.t, want, search(m.t, conn, name, at), "%d in %s: %v", at, name, all)
	}
}

func (m *searchModel) step() {
	ctx, name := m.t.Context(), m.names[m.r.IntN(len(m.names))]
	log := openLog(m.t, m.Cluster, name)
	switch n := m.r.IntN(40); {
	case n < 18:
		m.produce(name)
	case n < 26:
		m.appendEntries(log)
	case n < 29:
		time.Sleep(time.Duration(m.r.IntN(3000)) * time.Millisecond)
	case n < 32:
		all := m.records(log)
		at := wpd.LSN(all[m.r.IntN(len(all))][0] + 1)
		if n < 31 {
			require.NoError(m.t, log.Trim(ctx, wpd.LSN(all[m.r.IntN(len(all))/2][0]+1)))
			break
		}
		m.names = append(m.names, fmt.Sprint("fork", len(m.names)))
		_, err := log.Fork(ctx, m.names[len(m.names)-1], wpd.ForkOptions{At: at})
		require.NoError(m.t, err)
		m.produce(m.names[len(m.names)-1])
	case n < 33:
		_, err := m.Client().RunGC(ctx)
		require.NoError(m.t, err)
	case n < 34:
		m.produce(name)
		writer := m.Writer(name)
		m.Kill(writer)
		if len(m.Up()) > 0 {
			m.produce(name)
		}
		m.Start(writer)
		m.AwaitReady()
		m.AwaitBrokers()
	default:
		m.check(name)
	}
}

// recover replaces the only node's metadata with what the bucket has.
func (m *searchModel) recover() {
	m.Kill(0)
	m.Wipe(0)
	bucket := blobstore.New(keepOpen{m.Store}, blobstore.Options{})
	r, err := node.OpenRecovery(m.t.Context(), node.RecoverConfig{Store: bucket, DataDir: m.Node(0).Dir, Name: m.Node(0).Name})
	require.NoError(m.t, err)
	_, err = r.Run(m.t.Context())
	require.NoError(m.t, err)
	require.NoError(m.t, r.Close())
	m.Start(0)
	m.AwaitReady()
	m.AwaitBrokers()
}

func TestSearchByTimeAgainstAModel(t *testing.T) {
	testenv.Slow(t)
	for seed := range testenv.Pick[uint64](4, 60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes, encrypt, durability := 1, seed%2 == 1, "bucket"
				if seed%4 >= 2 {
					nodes, durability = 3, []string{"journal", "journal", "bucket"}[seed/4%3]
				}
				m := &searchModel{t: t, r: rand.New(rand.NewPCG(seed, 0))}
				history := loadRecording(t, fmt.Sprint("random", seed%2))
				m.Cluster = history.start(t, func(c *node.Config) { c.Log.CutFragments = 3 }, testcluster.WithSeed(seed))
				for range nodes - 1 {
					m.Add()
				}
				m.Await("a vote for each node", func() bool {
					all := must(m.Node(0).Node().Nodes(t.Context()))
					return !slices.ContainsFunc(all, func(n *adminv1.Node) bool { return n.GetRole() != "leader" && n.GetRole() != "voter" })
				})
				m.AwaitBrokers()
				for _, topic := range kafkatest.Ask[*kmsg.MetadataResponse](m.Conn(0), &kmsg.MetadataRequest{Version: 12}).Topics {
					m.names = append(m.names, *topic.Topic)
				}
				require.NoError(t, alter(m.Conn(0), opSet, "wpd.durability", durability))
				for range 90 {
					m.step()
				}
				if nodes == 1 && !encrypt {
					m.recover()
				}
				for _, name := range m.names {
					m.check(name)
				}
				requireWholeBucket(t, m.Cluster)
			})
		})
	}
}

// countGets counts the reads of entries and indexes.
func countGets(bucket *blobtest.Mem) (testcluster.Option, *blobtest.Faults, *atomic.Int64) {
	store, gets := blobtest.NewFaults(bucket), new(atomic.Int64)
	store.Hook(func(_ context.Context, op blobtest.Op) error {
		if folder, _, _ := strings.Cut(op.Key, "/"); op.Kind == blobtest.Read && slices.Contains([]string{"chains", "index", "packs"}, folder) {
			gets.Add(1)
		}
		return nil
	})
	return testcluster.WithStore(store), store, gets
}

// A log of 10 GB has 1,280 full fragments. Here each has one small batch, and every search is the
// first after a restart. docs/reference/benchmarks.md has the figures of the full test.
func TestSearchByTimeNeedsFewGets(t *testing.T) {
	t.Parallel()
	fragments := testenv.Pick[int64](80, 1280)
	for _, x := range []struct {
		name             string
		cuts             int64
		chains           int64
		entries, compact bool
	}{
		{name: "10 cuts", cuts: 10, chains: 1},
		{name: "entries", cuts: 10, chains: 1, entries: true},
		{name: "many cuts", cuts: fragments / 2, chains: 1},
		{name: "compacted", cuts: 10, chains: 1, compact: true},
		{name: "restarts", cuts: 10, chains: testenv.Pick[int64](20, 64)},
	} {
		t.Run(x.name, func(t *testing.T) {
			store, _, gets := countGets(blobtest.NewMem())
			onOneNode(t, 1, func(c *node.Config) { c.Log.CutFragments = uint64(fragments / x.cuts) }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
				log, times := openLog(t, c, "t"), make([]int64, fragments)
				produce(t, conn, 0, timed(1<<50))
				w, err := log.Writer(t.Context())
				require.NoError(t, err)
				for i := range times {
					if i > 0 && int64(i)%(fragments/x.chains) == 0 {
						conn = restart(c)
					}
					if time.Sleep(time.Millisecond); x.entries {
						ack, err := w.AppendBatch(t.Context(), []wpd.Entry{{}})
						require.NoError(t, err)
						times[i] = ack.Time.UnixMilli()
					} else {
						times[i] = 1000 + int64(i)
						produce(t, conn, 0, timed(times[i]))
					}
				}
				require.NoError(t, w.Close())
				require.NoError(t, log.Trim(t.Context(), 2))
				if x.compact {
					_, err := c.Client().RunGC(t.Context())
					require.NoError(t, err)
				}
				var counts []int64
				measure := func(at int64, want hit) {
					conn, before := restart(c), gets.Load()
					require.Equal(t, want, search(t, conn, "t", at))
					counts = append(counts, gets.Load()-before)
				}
				for _, i := range []int64{0, fragments / 3, fragments * 7 / 8} {
					measure(times[i], hit{i + 1, times[i]})
				}
				measure(times[fragments-1]+1, noHit)
				measure(largestTimestamp, hit{fragments, times[fragments-1]})
				t.Logf("GETs for three times, for one past the end, and for the largest: %v", counts)
				require.Positive(t, counts[1])
				require.LessOrEqual(t, slices.Max(counts), int64(20))
			}, store)
		})
	}
}

// Records from before the upgrade have no bounds. The store is too slow to read them all within one request.
func TestSlowSearchGoesOnAfterATimeout(t *testing.T) {
	const n = 60
	bubble.Test(t, func(t *testing.T) {
		history := loadRecording(t, "unbounded")
		store, faults, gets := countGets(history.bucket)
		conn := history.start(t, func(c *node.Config) { c.Log.CacheBytes, c.Log.PrefetchBytes = -1, 1 }, store).Conn(0)
		slow := faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: "chains/", Delay: 2 * time.Second})
		p, attempts := conn.Offset("t", 0, n-1), 1
		for ; p.ErrorCode != 0 && attempts < n; attempts++ {
			require.True(t, kerr.IsRetriable(kerr.ErrorForCode(p.ErrorCode)))
			p = conn.Offset("t", 0, n-1)
		}
		require.Equal(t, hit{n - 1, n - 1}, hit{p.Offset, p.Timestamp})
		require.Greater(t, attempts, 1)
		slow.Remove()
		time.Sleep(time.Minute) // prefetches end
		before := gets.Load()
		require.Equal(t, hit{3, 3}, search(t, conn, "t", 3))
		require.Equal(t, noHit, search(t, conn, "t", n))
		require.Less(t, gets.Load()-before, int64(n/2))
	})
}

func TestSearchByTimeDoesNotSkipALoss(t *testing.T) {
	onRecorded(t, "loss", func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		first := recordedAt.Add(10 * time.Second).UnixMilli()
		times := []int64{first, first + 1000, first + 2000}
		require.Equal(t, hit{1, times[0] + 500}, search(t, conn, "t", times[0]+500))
		require.Equal(t, kerr.CorruptMessage.Code, conn.Fetch("t", 0, 1).ErrorCode)
		require.Equal(t, hit{2, times[2]}, search(t, conn, "t", times[2]), "the loss was appended earlier")
		require.Equal(t, hit{2, times[2]}, search(t, conn, "t", largestTimestamp))
	})
}

func TestListOffsetsVersion0(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		produce(t, conn, 0, recordtest.Encode(0, recordtest.Record{Time: 10}, recordtest.Record{Offset: 1, Time: 20}))
		for at, want := range map[int64]int64{-2: 0, -1: 2, 15: 1, 25: 2} {
			partitions := []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: at, MaxNumOffsets: 1}}
			resp := kafkatest.Ask[*kmsg.ListOffsetsResponse](conn, &kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: partitions}}})
			require.Equal(t, []int64{want}, resp.Topics[0].Partitions[0].OldStyleOffsets, at)
		}
	})
}
