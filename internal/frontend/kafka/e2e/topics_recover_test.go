package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// recover loses the only node's disk, and recovers the cluster from the bucket.
func (w *topicWorld) recover(keepCheckpoints bool) {
	w.Helper()
	w.Kill(0)
	w.Wipe(0)
	bucket := blobstore.New(keepOpen{w.Store}, blobstore.Options{})
	all, err := checkpoint.List(w.Context(), bucket)
	require.NoError(w, err)
	for _, c := range all {
		if !keepCheckpoints {
			require.NoError(w, w.Store.Delete(w.Context(), c.Key()))
		}
	}
	r, err := node.OpenRecovery(w.Context(), node.RecoverConfig{Store: bucket, DataDir: w.Node(0).Dir, Name: w.Node(0).Name})
	require.NoError(w, err)
	report, err := r.Run(w.Context())
	require.NoError(w, err)
	require.NoError(w, r.Close())
	require.Empty(w, report.Conflicts)
	w.Start(0)
	w.AwaitReady()
}

// Topics are deleted, created again and grown, and then recovered from the bucket.
func TestTopicsAreRecovered(t *testing.T) {
	for name, withCheckpoint := range map[string]bool{"from an older checkpoint": true, "from the chains alone": false} {
		t.Run(name, func(t *testing.T) {
			inTopicWorld(t, 1, func(w *topicWorld) {
				ctx, producer := w.Context(), topics.Producer{ID: 7}
				old := w.create("again", 4, api.DurabilityBucket)
				for _, p := range old.Partitions {
					require.NoError(w, w.store(0, p.Log, producer, 3).err)
				}
				grown := w.create("grown", 1, api.DurabilityBucket)
				shrunk := w.create("plain", 2, api.DurabilityBucket)
				w.warm(0, grown.Partitions[0].Log, api.DurabilityBucket)
				w.warm(0, shrunk.Partitions[1].Log, api.DurabilityBucket)
				if withCheckpoint {
					node.MemberOf(w.Node(0).Node()).View(func(s *fsm.State) {
						_, err := checkpoint.Write(ctx, blobstore.New(keepOpen{w.Store}, blobstore.Options{}), s)
						require.NoError(w, err)
					})
				}
				for _, name := range []string{"again", "plain"} {
					_, err := w.at(0).Drop(ctx, name)
					require.NoError(w, err)
				}
				require.ErrorIs(w, w.send(0, records(old.Partitions[1].Log, producer, 1))().err, api.ErrDeleted)

				// Partitions 0 and 2 are never written, so the bucket has nothing of them.
				again, err := w.at(0).Create(ctx, "again", 3, topics.Config{Settings: map[string]string{topics.CleanupPolicy: "compact"}}, false)
				require.NoError(w, err)
				require.NotEqual(w, old.ID, again.ID)
				require.Equal(w, topics.ErrUnknownProducer, w.store(0, again.Partitions[1].Log, topics.Producer{ID: 7, Sequence: 3}, 1).err)
				require.NoError(w, w.store(0, again.Partitions[1].Log, producer, 2).err)
				grown, err = w.at(0).Grow(ctx, "grown", 5, false)
				require.NoError(w, err)
				w.warm(0, grown.Partitions[3].Log, api.DurabilityBucket)
				plain := w.create("plain", 1, api.DurabilityBucket)
				w.warm(0, plain.Partitions[0].Log, api.DurabilityBucket)

				w.recover(withCheckpoint)
				var all []*topics.Topic
				require.NoError(w, w.at(0).Walk(ctx, topics.Listing{}, func(t *topics.Topic) bool {
					all = append(all, t)
					return true
				}))
				require.Len(w, all, 3)
				for i, want := range []*topics.Topic{again, grown, plain} {
					require.Equal(w, want.ID, all[i].ID, want.Name)
					require.Equal(w, want.Config, all[i].Config, want.Name)
					require.Len(w, all[i].Partitions, len(want.Partitions), want.Name)
					require.Equal(w, want.Partitions[0], all[i].Partitions[0])
				}
				node.MemberOf(w.Node(0).Node()).View(func(s *fsm.State) { require.Equal(w, 3+5+1, s.UserLogCount()) })
				require.Equal(w, sequence(producer, 2), w.values(ctx, "again~1", 1))
				require.Empty(w, w.values(ctx, "again~2", 1))
				require.EqualValues(w, 1, w.store(0, all[0].Partitions[1].Log, producer, 2).From, "a retry")
				require.EqualValues(w, 1, w.store(0, all[0].Partitions[2].Log, producer, 2).From)
			})
		})
	}
}

func TestRecoveryDropsRetentionOfCompactedTopic(t *testing.T) {
	inTopicWorld(t, 1, func(w *topicWorld) {
		ctx := w.Context()
		topic, err := w.at(0).Create(ctx, "t", 2, topics.Config{LogConfig: api.LogConfig{RetentionAge: time.Hour}}, false)
		require.NoError(w, err)
		node.MemberOf(w.Node(0).Node()).View(func(s *fsm.State) {
			_, err := checkpoint.Write(ctx, blobstore.New(keepOpen{w.Store}, blobstore.Options{}), s)
			require.NoError(w, err)
		})
		compacted, err := w.at(0).Configure(ctx, "t", func(c *topics.Config) error {
			v := topics.ValuesOf(*c)
			defer v.Store(c)
			return v.Set(topics.CleanupPolicy, topics.Compact)
		}, false)
		require.NoError(w, err)
		require.Zero(w, compacted.Config.RetentionAge)
		w.warm(0, topic.Partitions[0].Log, api.DurabilityBucket)

		w.recover(true)
		recovered, err := w.at(0).Find(ctx, "t")
		require.NoError(w, err)
		require.Equal(w, compacted.Config.LogConfig, recovered.Config.LogConfig)
	})
}
