package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestTopicDefaults(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		backup := w.NewEmbedded(t.TempDir())
		require.Contains(t, w.Fails(exit.Usage, "topic", "defaults", "--config", "wpd.zone=a"), "can have no default")
		require.Contains(t, w.Fails(exit.Usage, "topic", "defaults", "--retention-age", "1d", "--delete-config", "retention.ms"), "give it once")
		w.OK("topic", "create", "old")
		w.OK("topic", "defaults", "--retention-age", "7d", "--partitions", "2")
		week := topics.Values{"retention.ms": "604800000"}

		require.Contains(t, w.Said("topic", "create", "new"), "older than 7 days")
		created := shownTopic(w, "new")
		require.Equal(t, []any{uint32(2), week, []string{"retention.ms"}}, []any{created.Partitions, created.Settings, created.Inherited})
		w.OK("topic", "create", "endless", "--retention-age", "0")
		require.Equal(t, topics.Values{"retention.ms": "-1"}, shownTopic(w, "endless").Settings)
		require.NotContains(t, w.Said("topic", "create", "table", "--compact"), "older than")

		w.OK("topic", "defaults", "--retention-age", "1h")
		for range 2 { // the second time, no field of the request tells what the user means
			w.OK("topic", "set", "new", "--retention-age", "0")
			require.Equal(t, topics.Values{"retention.ms": "-1"}, shownTopic(w, "new").Settings)
		}
		w.OK("topic", "set", "new", "--delete-config", "retention.ms")
		w.OK("backup", "--to", backup.Bucket)
		for source, want := range map[string]topics.Values{"old": {}, "new": week} {
			w.OK("topic", "fork", source, source+"-fork")
			w.OK("restore", source, "--from", backup.Bucket, "--as", source+"-restored")
			for _, name := range []string{source, source + "-fork", source + "-restored"} {
				require.Equal(t, want, shownTopic(w, name).Settings, name)
			}
		}
		w.OK("log", "create", "plain")
		require.Empty(t, shownTopic(w, "plain").Settings)

		backup.OK("cluster", "recover", "--yes")
		require.JSONEq(t, `{"defaults":{"num.partitions":"2","retention.ms":"3600000"}}`, backup.OK("topic", "defaults", "-o", "json"))
	})
}

func TestCompressionTypeOfEntries(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		line := strings.Repeat("compressible ", 1000) + "\n"
		require.Contains(t, w.Said("topic", "create", "t", "--config", "compression.type=lz4", "--config", "flush.ms=1"), "flush.ms: Has no effect")
		require.Contains(t, w.OK("topic", "show", "t"), "flush.ms=1 (no effect in wpd)")
		w.OK("topic", "append", "t", clitest.InputFile(t, line))
		w.OK("append", "t", clitest.InputFile(t, line))
		require.Equal(t, line+line, w.OK("topic", "read", "t"))
		require.Less(t, shownTopic(w, "t").Logs[0].Bytes, uint64(len(line)/4))
	})
}

func TestLogSetKeepsMinInSyncReplicas(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--config", "min.insync.replicas=3")
		require.Contains(t, w.Fails(exit.Usage, "log", "set", "t", "--durability", "journal"), "min.insync.replicas is 3")
	})
}

func TestRefusalNamesTheDefaultThatCausesIt(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "defaults", "--config", "min.insync.replicas=3", "--config", "max.compaction.lag.ms=5", "--retention-age", "1d")
		w.OK("topic", "create", "t")
		for _, command := range []string{"topic create u", "topic set t", "log set t"} {
			said := w.Fails(exit.Usage, append(strings.Fields(command), "--durability", "journal")...)
			require.Contains(t, said, "inherits min.insync.replicas=3 from the cluster's defaults", command)
		}
		require.Contains(t, w.Fails(exit.Usage, "topic", "create", "u", "--config", "min.compaction.lag.ms=6"), "inherits max.compaction.lag.ms=5 from")
		require.NotContains(t, w.Fails(exit.Usage, "topic", "create", "u", "--durability", "journal", "--config", "min.insync.replicas=4"), "defaults")
	})
}

func TestOneReplicaOfJournalsGetsAWarning(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		const warning = "never see the topic as under-replicated"
		require.Contains(t, w.Said("topic", "create", "a", "--durability", "journal", "--config", "wpd.replication.factor=1"), warning)
		require.NotContains(t, w.Said("topic", "create", "b", "--config", "wpd.replication.factor=1"), warning)
		require.Contains(t, w.Said("topic", "set", "b", "--durability", "journal"), warning)
		require.NotContains(t, w.Said("topic", "set", "b", "--config", "wpd.replication.factor=2"), warning)
	})
}

func TestRetentionOfNoBytes(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		require.Contains(t, w.Said("topic", "create", "t", "--config", "retention.bytes=0"), "beyond the newest batch will be trimmed")
		require.Regexp(t, `(?s)retention bytes +only the newest batch\n.*retention.bytes=0\n`, w.OK("topic", "show", "t"))
		for _, line := range []string{"a\n", "b\n", "c\nd\n"} {
			w.OK("topic", "append", "t", clitest.InputFile(t, line))
		}
		w.OK("gc", "run", "--wait")
		require.Equal(t, "c\nd\n", w.OK("topic", "read", "t"))
	})
}
