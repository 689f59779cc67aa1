package e2e

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/internal/tools/mirror/verify"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/topics"
)

func (s *mirrorSide) logConfig(topic string) wpd.LogConfig {
	s.t.Helper()
	info, err := s.log(topic, 0).Info(s.t.Context())
	require.NoError(s.t, err)
	return info.Config
}

func TestMirrorSettingsNeverFallBackToDeletingMore(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		const century = 100 * 365 * 24 * time.Hour
		odd := map[string]map[string]string{
			"none":       {"cleanup.policy": "none", "retention.ms": "60000"},
			"unknown":    {"cleanup.policy": "archive", "retention.ms": "60000"},
			"missing":    {"cleanup.policy": "", "retention.ms": "60000"},
			"range":      {"retention.ms": "-2"},
			"tombstones": {"cleanup.policy": "compact", "delete.retention.ms": "-1"},
		}
		all := make(map[string]map[string]string)
		for name, settings := range odd {
			settings["wpd.durability"] = "" // the broker is no wpd
			all["new-"+name] = settings
			all["old-"+name] = settings
			w.from.CreateTopic("new-"+name, 1)
			w.from.CreateTopic("old-"+name, 1, "retention.ms", "86400000")
		}
		w.from.produce("new-none", 0, "a b c")
		w.copyOf("old-*")
		w.describeAs(all)
		assert.Contains(w, w.checkOf("*"), `new-unknown: the setting "cleanup.policy=archive" does not carry over`)
		w.copyOf("*")
		for name := range all {
			config := w.to.logConfig(name)
			assert.Zero(w, config.RetentionAge, name)
			if strings.HasSuffix(name, "tombstones") {
				assert.Greater(w, config.Compaction.TombstoneAge, century, name)
			}
		}
		assert.Contains(w, w.takeLog(), "the source does not tell its value")
		time.Sleep(5 * time.Minute)
		w.requireSame("new-none")
		assert.Equal(w, verify.Equal, w.verificationOf("new-none", "old-none", "new-tombstones").Result)
		w.copyOf("*")
		assert.NotContains(w, w.takeLog(), "changed the copy's settings")
	})
}

func TestMirrorRaisesRetentionBesideARefusedSetting(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		w.from.CreateTopic("t", 1, "retention.ms", "60000")
		w.copyOf("t")
		tooLong := "1" + strings.Repeat(".0", 505)
		w.answerWith(func(_ string, r kmsg.Response) {
			if described, ok := r.(*kmsg.DescribeConfigsResponse); ok {
				described.Resources[0].Configs = append(described.Resources[0].Configs,
					kmsg.DescribeConfigsResponseResourceConfig{Name: "retention.ms", Value: new("-1")},
					kmsg.DescribeConfigsResponseResourceConfig{Name: "message.format.version", Value: &tooLong})
			}
		})
		w.copyOf("t")
		assert.Contains(w, w.takeLog(), "the copy did not get the settings message.format.version")
		assert.Zero(w, w.to.logConfig("t").RetentionAge)
	})
}

func TestMirrorFollowerNamesLaterSettingsOnce(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		w.from.CreateTopic("t", 1)
		w.followerOf("t")
		w.awaitSame("t")
		w.answerWith(func(_ string, r kmsg.Response) {
			if described, ok := r.(*kmsg.DescribeConfigsResponse); ok {
				for i := range 50 { // more than a topic remembers of its warnings
					described.Resources[0].Configs = append(described.Resources[0].Configs,
						kmsg.DescribeConfigsResponseResourceConfig{Name: fmt.Sprint("vendor.", i), Value: new("x"), Source: kmsg.ConfigSourceDynamicTopicConfig})
				}
			}
		})
		time.Sleep(time.Minute)
		assert.Equal(w, 1, strings.Count(w.takeLog(), "vendor.7=x does not carry over"))
	})
}

func TestMirrorKeepsWhatTheSourceDoesNotClean(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		w.from.CreateTopic("cleaned", 1, "cleanup.policy", "compact")
		w.from.CreateTopic("kept", 1, "cleanup.policy", "compact")
		w.describeAs(map[string]map[string]string{"kept": {"wpd.log.cleaning": "false"}})
		w.copyOf("*")
		assert.True(w, w.to.logConfig("cleaned").Compaction.Enabled)
		assert.False(w, w.to.logConfig("kept").Compaction.Enabled)
		assert.Contains(w, w.takeLog(), "the source does not clean this topic")
	})
}

func TestMirrorCarriesTheContentType(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		_, err := w.from.Client().Create(w.Context(), "json", wpd.LogConfig{ContentType: "application/json"})
		require.NoError(w, err)
		w.from.CreateTopic("later", 1)
		w.copyOf("*")
		assert.Equal(w, "application/json", w.to.logConfig("json").ContentType)

		require.NoError(w, w.from.log("later", 0).Configure(w.Context(), func(c *wpd.LogConfig) { c.ContentType = "text/plain" }))
		assert.Equal(w, verify.Different, w.verificationOf("later").Result)
		w.copyOf("*")
		assert.Equal(w, "text/plain", w.to.logConfig("later").ContentType)
		assert.Equal(w, verify.Equal, w.verificationOf("*").Result)

		require.NoError(w, w.from.log("later", 0).Configure(w.Context(), func(c *wpd.LogConfig) { c.ContentType = "text/csv" }))
		require.NoError(w, w.promotionOf("*"))
		assert.Contains(w, w.takeLog(), "the copy lacks the source's content type text/csv")

		all := askSide[*kmsg.DescribeConfigsResponse](w.from, &kmsg.DescribeConfigsRequest{
			Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "json"}},
		})
		require.NotEmpty(w, all.Resources[0].Configs)
		for _, c := range all.Resources[0].Configs {
			assert.NotContains(w, c.Name, "wpd.log.", "a tool would take it for a setting")
		}
	})
}

func TestMirrorNamesWhatALogHasAndItsCopyLacks(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		ctx := w.Context()
		log, err := w.from.Client().Create(ctx, "db", wpd.LogConfig{Dedicated: true, ProducerExpiry: time.Hour})
		require.NoError(w, err)
		writer, err := log.Writer(ctx, wpd.ExclusiveAt(7), wpd.ProducerID("primary"))
		require.NoError(w, err)
		lsn, err := writer.Append(ctx, []byte("a"))
		require.NoError(w, err)
		_, err = writer.SaveSnapshot(ctx, wpd.Before(lsn+1), strings.NewReader("state"), wpd.SnapshotOptions{})
		require.NoError(w, err)
		require.NoError(w, writer.Close())
		_, err = log.SetCursor(ctx, "reader", wpd.From(lsn))
		require.NoError(w, err)
		_, err = log.Hold(ctx, "audit", lsn)
		require.NoError(w, err)
		w.from.CreateTopic("plain", 2)
		w.from.CreateTopic("lost", 1)
		w.from.CreateTopic("paused", 1, topics.PausedUntil, "2100-01-01T00:00:00Z")

		assert.Empty(w, w.checkOf("plain"))
		assert.Contains(w, w.checkOf("paused"), "the pause of retention does not carry over")
		checked := w.checkOf("db")
		w.copyOf("*")
		w.takeLog()
		require.NoError(w, w.promotionOf("db"))
		promoted := w.takeLog()
		for _, lacking := range []string{"exclusive writer", "term 7", "snapshots", "cursors", "holds", "named producers", "producer expiry", "dedicated chain"} {
			assert.Regexp(w, "db: the "+lacking+" do(es)? not carry over", checked)
			assert.Regexp(w, "the "+lacking+" do(es)? not carry over", promoted)
		}

		s, err := mirror.PromoteWithoutSource(ctx, w.to.Client(), w.to.admin, source.Patterns{"lost"})
		require.NoError(w, err)
		assert.Contains(w, strings.Join(s.Topics[0].Warnings, "\n"), "an exclusive writer and its term")

		w.describeAs(map[string]map[string]string{"plain": {"wpd.log.state": ""}})
		assert.Contains(w, w.checkOf("plain"), "too old to tell")
	})
}

func TestMirrorVerifiesALargeValue(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		log, err := w.from.Client().Create(w.Context(), "t", wpd.LogConfig{EntryBytesMax: 4 << 10})
		require.NoError(w, err)
		writer, err := log.Writer(w.Context())
		require.NoError(w, err)
		value := bytes.Repeat([]byte("0123456789"), 2000)
		lsn, err := writer.AppendValue(w.Context(), bytes.NewReader(value), nil)
		require.NoError(w, err)
		require.Greater(w, lsn, wpd.LSN(2), "the value has no chunks")
		require.NoError(w, writer.Close())
		w.copyOf("t")

		report := w.verificationOf("t")
		assert.Equal(w, verify.Equal, report.Result, report.Topics[0].Findings)
		assert.EqualValues(w, lsn, report.Topics[0].Equal)
		copied, err := w.to.log("t", 0).OpenValue(w.Context(), lsn)
		require.NoError(w, err)
		content, err := io.ReadAll(copied)
		require.NoError(w, err)
		require.NoError(w, copied.Close())
		assert.Equal(w, value, content)
	})
}

func TestMirrorLeavesOutTheBrokersOwnTopics(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		const canary, tiers = "__amazon_msk_canary", "__remote_log_metadata"
		for _, name := range []string{canary, tiers, "_schemas", "orders", "scratch"} {
			w.from.CreateTopic(name, 1)
			w.from.produce(name, 0, "a")
		}
		w.from.commit("canary", canary, 1)
		selected := []string{"*", "!scr*"}
		assert.Contains(w, w.checkOf(selected...), tiers+": it is one of the brokers' own topics")
		assert.Equal(w, []string{"_schemas", "orders"}, w.copyOf(selected...))
		assert.Regexp(w, "is left out.*topic="+canary, w.takeLog())
		assert.Equal(w, verify.Equal, w.verificationOf(selected...).Result)

		assert.Equal(w, []string{tiers}, w.copyOf(tiers))
		w.from.produce(tiers, 0, "b")
		assert.Equal(w, []string{tiers, "_schemas", "orders"}, w.copyOf(selected...), "a copy that exists goes on")
		w.requireSame(tiers)

		w.from.begin(canary, "open")
		w.from.begin(tiers, "also open")
		require.ErrorIs(w, w.promotionOf(selected...), mirror.ErrInUse)
		require.NoError(w, w.promotionOf("*", "!scratch", "!"+tiers))
	})
}

func TestMirrorRetriesUnknownServerErrors(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		w.from.CreateTopic("t", 1)
		w.from.produce("t", 0, "a b c")
		for _, step := range []func(){
			func() { w.copyOf("t") },
			func() { assert.Equal(w, verify.Equal, w.verificationOf("t").Result) },
		} {
			fetches, lists := 2, 1 // still to fail
			w.answerWith(func(_ string, r kmsg.Response) {
				if fetched, ok := r.(*kmsg.FetchResponse); ok && fetches > 0 && len(fetched.Topics) > 0 {
					fetches--
					p := &fetched.Topics[0].Partitions[0]
					p.ErrorCode, p.RecordBatches = kerr.UnknownServerError.Code, nil
				}
				if listed, ok := r.(*kmsg.ListOffsetsResponse); ok && lists > 0 {
					lists--
					listed.Topics[0].Partitions[0].ErrorCode = kerr.UnknownServerError.Code
				}
			})
			step()
			w.locked(func() { assert.Zero(w, fetches+lists, "errors that were not sent") })
		}
		w.requireSame("t")
	})
}

func TestMirrorFollowerWaitsForItsSourceAtTheStart(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		w.from.CreateTopic("t", 1)
		w.copyOf("t")
		w.from.produce("t", 0, "a b")
		w.locked(func() { w.down = func(string) bool { return true } })
		f := w.followerOf("t")
		time.Sleep(3 * time.Minute)
		require.Empty(w, f.ended)
		assert.Contains(w, w.takeLog(), "connection refused")
		assert.True(w, topics.PauseEnd(w.to.setting("t", topics.PausedUntil)).After(time.Now()), "the copy's retention is not paused")
		w.locked(func() { w.down = nil })
		w.awaitSame("t")
	})
}

func TestMirrorFetchesInItsRack(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		zoned := kafkatest.Start(t, 3, func(c *node.Config) { c.Cluster.Zone = c.Name })
		w := &foreignWorld{mirrorWorld: &mirrorWorld{t, mirrorSideOf(t, zoned), newMirrorSide(t, 1)}, options: []kgo.Opt{kgo.Rack("n3")}}
		leader, near := kafkatest.Addr("n1"), kafkatest.Addr("n3")
		w.from.CreateTopic("t", 1, "wpd.zone", "n1")
		w.from.produce("t", 0, "a b")
		served := make(map[string]int) // bytes, by broker
		stale := false
		w.answerWith(func(addr string, r kmsg.Response) {
			if fetched, ok := r.(*kmsg.FetchResponse); ok && len(fetched.Topics) > 0 {
				p := &fetched.Topics[0].Partitions[0]
				if stale && addr == near {
					p.RecordBatches = nil
					fetched.ThrottleMillis = 2000 // in place of the wait for records
				}
				if stale && addr == leader {
					assert.Empty(w, p.RecordBatches, "the leader should redirect")
					stale = false // the replica has caught up
				}
				served[addr] += len(p.RecordBatches)
			}
		})
		f := w.followerOf("t")
		w.awaitSame("t")
		w.locked(func() {
			assert.Zero(w, served[leader])
			assert.NotZero(w, served[near])
			stale = true
		})
		w.from.produce("t", 0, "f")
		w.awaitSame("t")
		f.kill()

		refused := 0
		w.locked(func() {
			w.down = func(addr string) bool {
				if addr == near {
					refused++
				}
				return addr == near
			}
		})
		w.from.produce("t", 0, "g")
		w.followerOf("t")
		w.awaitSame("t")
		w.locked(func() {
			assert.NotZero(w, refused)
			assert.NotZero(w, served[leader], "the leader stands in for a replica that cannot be reached")
		})
	})
}
