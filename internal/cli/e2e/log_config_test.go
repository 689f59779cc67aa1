package e2e

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/topics"
)

// A log setting passes through many conversions. These tests send a configuration with
// every field set through each of them. A new field fails them until fullLogConfig sets it, and then
// until each conversion carries it or the test names it as an exception.

func fullLogConfig(t *testing.T) wpd.LogConfig {
	c := wpd.LogConfig{
		EntryBytesMax: 4096, Dedicated: true, Zone: "east", RetentionAge: 36 * time.Hour, RetentionBytes: 1 << 30,
		Durability: wpd.DurabilityJournal, ContentType: "text/plain", Encrypt: true, ProducerExpiry: 48 * time.Hour, TTL: 72 * time.Hour,
		Compaction: wpd.Compaction{Enabled: true, TombstoneAge: time.Hour, MinLag: time.Minute, MaxLag: 2 * time.Hour, DirtyRatio: 0.25},
	}
	require.Empty(t, unsetFields(c), "give these fields a value that is not their default")
	return c
}

// unsetFields returns the names of the fields of a struct that have their zero value.
func unsetFields(x any) (names []string) {
	for field, value := range reflect.ValueOf(x).Fields() {
		if value.IsZero() {
			names = append(names, field.Name)
		}
	}
	return names
}

func logConfigWithout(c wpd.LogConfig, fields ...string) wpd.LogConfig {
	for _, name := range fields {
		reflect.ValueOf(&c).Elem().FieldByName(name).SetZero()
	}
	return c
}

func TestLogConfigConversions(t *testing.T) {
	full := fullLogConfig(t)

	t.Run("flags", func(t *testing.T) {
		cmd := &cobra.Command{Use: "create"}
		flags := logconfig.AddFlags(cmd)
		require.NoError(t, cmd.ParseFlags([]string{
			"--entry-bytes-max=4KiB", "--dedicated", "--zone=east", "--retention-age=36h", "--retention-bytes=1GiB",
			"--durability=journal", "--content-type=text/plain", "--encrypt", "--producer-expiry=2d",
			"--compact", "--tombstone-age=1h", "--compact-min-lag=1m", "--compact-max-lag=2h", "--compact-dirty-ratio=0.25",
		}))
		var got wpd.LogConfig
		flags.Apply(cmd, &got)
		require.Equal(t, logConfigWithout(full, "TTL"), got)
	})

	t.Run("gRPC", func(t *testing.T) {
		message := rpc.ConfigTo(full)
		require.Equal(t, full, rpc.ConfigFrom(message))
		fields := message.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			require.True(t, message.ProtoReflect().Has(fields.Get(i)), "ConfigTo does not set %s", fields.Get(i).Name())
		}
	})

	t.Run("Kafka settings", func(t *testing.T) {
		var got topics.Config
		topics.ValuesOf(topics.Config{LogConfig: full}).Store(&got)
		withoutKey := []string{"Dedicated", "ContentType", "ProducerExpiry", "TTL"}
		require.Equal(t, logConfigWithout(full, withoutKey...), got.LogConfig)

		got = topics.Config{LogConfig: full}
		topics.ValuesOf(got).Store(&got)
		require.Equal(t, full, got.LogConfig, "a change of the settings keeps the fields that have no key")
	})

	t.Run("JSON", func(t *testing.T) {
		encode := func(c wpd.LogConfig) string {
			text, err := json.Marshal(jsonlines.LogOf(wpd.LogInfo{Config: c}))
			require.NoError(t, err)
			return string(text)
		}
		for field := range reflect.TypeOf(full).Fields() {
			require.NotEqual(t, encode(full), encode(logConfigWithout(full, field.Name)), "the JSON does not show %s", field.Name)
		}
	})
}

// logConfigWorld is one node with two fully configured logs: "log", and the topic "topic".
type logConfigWorld struct {
	*testing.T
	*testcluster.Cluster
	full   wpd.LogConfig
	bucket *blobstore.Bucket
}

// borrowedStore leaves the closing to the cluster that owns the store.
type borrowedStore struct{ blobstore.Raw }

func (borrowedStore) Close() error { return nil }

func withFullLogConfig(t *testing.T, script func(w *logConfigWorld)) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithEncryption(), testcluster.WithConfig(func(_ int, c *node.Config) { c.JournalCopies = 1 }))
		w := &logConfigWorld{t, c, fullLogConfig(t), blobstore.New(borrowedStore{c.Store}, blobstore.Options{})}
		_, err := c.Client().Create(t.Context(), "log", w.full)
		require.NoError(t, err)
		_, err = c.Node(0).Node().Logs().Topics().Create(t.Context(), "topic", 1, topics.Config{LogConfig: logConfigWithout(w.full, "TTL")}, false)
		require.NoError(t, err)
		for _, name := range []string{"log", "topic"} {
			writer, err := w.log(name).Writer(t.Context())
			require.NoError(t, err)
			lsn, err := writer.Append(t.Context(), []byte("attaches the log"))
			require.NoError(t, err)
			require.NoError(t, writer.Close())
			require.NoError(t, w.log(name).WaitUploaded(t.Context(), lsn))
		}
		script(w)
	})
}

// log returns a handle whose calls go over gRPC.
func (w *logConfigWorld) log(name string) *wpd.Log {
	log, err := w.Client().Log(w.Context(), name)
	require.NoError(w, err)
	return log
}

// configOf returns what a log has of a configuration. A topic has no time to live, and a fork inherits none.
func configOf(name string, c wpd.LogConfig) wpd.LogConfig {
	if name == "topic" || name == "fork" {
		c.TTL = 0
	}
	return c
}

func (w *logConfigWorld) requireConfig(want wpd.LogConfig, names ...string) {
	w.Helper()
	for _, name := range names {
		info, err := w.log(name).Info(w.Context())
		require.NoError(w, err)
		require.Equal(w, configOf(name, want), info.Config, name)
	}
}

// recoverFromBucket loses the node's data directory, and starts the node on recovered metadata.
func (w *logConfigWorld) recoverFromBucket() {
	w.Wipe(0)
	r, err := node.OpenRecovery(w.Context(), node.RecoverConfig{Store: w.bucket, DataDir: w.Node(0).Dir, Name: w.Node(0).Name})
	require.NoError(w, err)
	_, err = r.Run(w.Context())
	require.NoError(w, err)
	require.NoError(w, r.Close())
	w.Start(0)
	w.AwaitReady()
}

func TestLogConfigIsStored(t *testing.T) {
	t.Parallel()
	withFullLogConfig(t, func(w *logConfigWorld) {
		t, ctx := w.T, w.Context()
		changed, err := w.Client().Create(ctx, "changed", wpd.LogConfig{Encrypt: true}) // only a new log can be encrypted
		require.NoError(t, err)
		require.NoError(t, changed.Configure(ctx, func(c *wpd.LogConfig) { *c = w.full }))
		_, err = w.log("log").Fork(ctx, "fork", wpd.ForkOptions{})
		require.NoError(t, err)
		names := []string{"log", "topic", "changed", "fork"}
		w.requireConfig(w.full, names...)

		var state *fsm.State
		node.MemberOf(w.Node(0).Node()).View(func(s *fsm.State) {
			var snapshot bytes.Buffer
			require.NoError(t, s.Snapshot(&snapshot))
			state, err = fsm.Restore(&snapshot, nil)
			require.NoError(t, err)
			before, _ := s.LogByName("topic")
			after, _ := state.LogByName("topic")
			require.Empty(t, unsetFields(before.Config), "no setting reaches these fields of the metadata")
			require.Equal(t, before.Config, after.Config, "a snapshot")
		})

		w.Stop(0)
		_, err = checkpoint.Write(ctx, w.bucket, state)
		require.NoError(t, err)
		b, err := offline.Open(ctx, w.bucket, offline.Options{})
		require.NoError(t, err)
		var listed []string
		for _, l := range b.Logs() {
			if slices.Contains(names, l.Name) {
				listed = append(listed, l.Name)
				require.Equal(t, configOf(l.Name, w.full), l.Info().Config, "%s in wpd log list --bucket", l.Name)
			}
		}
		require.ElementsMatch(t, names, listed)

		w.recoverFromBucket()
		w.requireConfig(w.full, names...)
	})
}

// Without a checkpoint, a recovery knows only what the record that attaches a log to a chain says.
func TestLogConfigIsRecoveredFromChains(t *testing.T) {
	t.Parallel()
	withFullLogConfig(t, func(w *logConfigWorld) {
		w.Stop(0)
		checkpoints, err := checkpoint.List(w.Context(), w.bucket)
		require.NoError(w, err)
		for _, c := range checkpoints {
			require.NoError(w, w.Store.Delete(w.Context(), c.Key()))
		}
		w.recoverFromBucket()
		// Entries are readable and safe without these. docs/operations/recover.md tells operators to set them again.
		notInRecord := []string{"Dedicated", "Zone", "RetentionAge", "RetentionBytes", "Durability", "ProducerExpiry"}
		w.requireConfig(logConfigWithout(w.full, notInRecord...), "log", "topic")
	})
}
