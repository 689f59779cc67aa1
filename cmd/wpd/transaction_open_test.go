package main

import (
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
