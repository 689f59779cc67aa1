package main

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestOpenTransactionInExportAndKeySearch(t *testing.T) {
	w := clitest.NewTopicWorld(t, "2")
	w.AppendLines("0", "one\n")
	export := []string{"export", "t~0", "--to", t.TempDir(), "-o", "json", "--strict=false"}
	require.NotContains(t, w.OK(export...), "open_transaction")
	producer := w.Kafka(kgo.TransactionalID("x"), kgo.TransactionTimeout(time.Hour), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr())
	require.Contains(t, w.OK(export...), "open_transaction")
	code, _, said := w.Run("topic", "append", "t", "--key", "a", "--tombstone", "--patience", "200ms")
	require.Equal(t, exit.Unavailable, code, said)
	require.Contains(t, said, "an open transaction may hold it back")
}

func TestOpenTransactionInABackupCountsAsAborted(t *testing.T) {
	w := clitest.NewTopicWorld(t, "1")
	begin := func(id string) *kgo.Client {
		p := w.Kafka(kgo.TransactionalID(id), kgo.TransactionTimeout(time.Hour))
		require.NoError(t, p.BeginTransaction())
		require.NoError(t, p.ProduceSync(t.Context(), kgo.KeyStringRecord(id, id)).FirstErr())
		return p
	}
	w.AppendLines("0", "one\n")
	committed := begin("committed")
	w.AppendLines("0", "two\n")
	aborted := begin("aborted")
	w.AppendLines("0", "three\n")
	last := begin("last")
	to, dir := filepath.Join(t.TempDir(), "copy"), t.TempDir()
	w.OK("backup", "--to", to)
	inCopy := w.At("--bucket", to)
	require.Equal(t, "one\ntwo\nthree\n", inCopy.OK("topic", "read", "t"))
	require.Equal(t, "one\ntwo\nthree\n", inCopy.OK("read", "t~0"))
	require.Equal(t, "two\nthree\n", inCopy.OK("read", "t~0", "--from", "-2"))
	for range 2 {
		inCopy.OK("topic", "export", "t", "--to", dir)
		require.Equal(t, []string{"0/0 ", "0/2 ", "0/4 "}, exportedRecords(t, dir))
	}

	// In the cluster's own bucket they can still end.
	said := w.At("--bucket", w.Bucket).Fails(exit.Conflict, "export", "t~0", "--to", t.TempDir())
	require.NotContains(t, said, "with the same --bucket")

	// The next export adds what was committed since, and a trim then leaves no gap.
	require.NoError(t, committed.EndTransaction(t.Context(), kgo.TryCommit))
	require.NoError(t, aborted.EndTransaction(t.Context(), kgo.TryAbort))
	require.NoError(t, last.EndTransaction(t.Context(), kgo.TryCommit))
	w.OK("backup", "--to", to)
	inCopy.OK("topic", "export", "t", "--to", dir)
	require.Equal(t, []string{"0/0 ", "0/1 committed", "0/2 ", "0/4 ", "0/5 last"}, exportedRecords(t, dir))
	w.OK("log", "trim", "t~0", "--before", "7", "--yes")
	require.Empty(t, w.Said("topic", "export", "t", "--to", dir))
}
