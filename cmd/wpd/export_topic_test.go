package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func exportedRecords(t *testing.T, dir string) (all []string) {
	for _, file := range exportedFiles(t, filepath.Join(dir, "*")) {
		rows, err := parquet.ReadFile[struct {
			Partition int32  `parquet:"partition"`
			Offset    int64  `parquet:"offset"`
			Key       string `parquet:"key,optional"`
		}](file)
		require.NoError(t, err)
		for _, r := range rows {
			all = append(all, fmt.Sprintf("%d/%d %s", r.Partition, r.Offset, r.Key))
		}
	}
	return all
}

func TestTopicExport(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	w := clitest.OnRealTime(t).Serve(node.Config{Bucket: "mem://", Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}})
	run := func(flags ...string) []string {
		return append([]string{"topic", "export", "shop..t", "--to", dir}, flags...)
	}
	w.Fails(exit.NotFound, run()...)
	require.Contains(t, w.Fails(exit.Usage, run("--from", "-5")...), "want an offset")
	require.Contains(t, w.Fails(exit.Usage, run("--json-columns=key=id")...), "its name is taken")

	value := clitest.InputFile(t, "v\n")
	w.OK("append", "shop/t", "--create", "--key", "first", value)
	require.Regexp(t, `exported +1 record`, w.OK(run()...))
	require.Regexp(t, `exported +1 record`, w.OK("topic", "export", "shop/t", "--to", t.TempDir(), "--where", `size(headers) == 0 && key == "first"`))
	w.OK("topic", "set", "shop/t", "--partitions", "3")
	p, err := kgo.NewClient(kgo.SeedBrokers(w.Node.KafkaAddr().String()), kgo.TransactionalID("x"), kgo.TransactionTimeout(time.Hour), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	defer p.Close()
	require.NoError(t, errors.Join(p.BeginTransaction(), p.ProduceSync(ctx, &kgo.Record{Topic: "shop..t", Partition: 1, Key: []byte("aborted")}).FirstErr()))
	w.OK("append", "shop/t~1", "--key", "held", value)
	require.Contains(t, w.Said(run("--strict=false")...), "partition 1 ends at offset 0, before an open transaction")
	require.Equal(t, []string{"0/0 first"}, exportedRecords(t, dir))

	follower := w.Go(run("--follow", "--flush-interval", "50ms")...)
	await := func(records int) {
		require.Eventually(t, func() bool { return len(exportedRecords(t, dir)) >= records }, time.Minute, 10*time.Millisecond)
	}
	require.NoError(t, p.EndTransaction(ctx, kgo.TryAbort))
	await(2)
	w.OK("topic", "set", "shop/t", "--partitions", "4")
	w.OK("append", "shop/t~3", "--key", "added", value)
	await(3)
	require.Equal(t, []string{"0/0 first", "1/1 held", "3/0 added"}, exportedRecords(t, dir))

	for flag, want := range map[string][]string{"--from=1": {"1/1 held"}, `--where=key=="added"`: {"3/0 added"}, "--from=-1h": exportedRecords(t, dir)} {
		other := t.TempDir()
		w.OK("topic", "export", "shop/t", "--to", other, flag)
		require.Equal(t, want, exportedRecords(t, other), flag)
	}
	require.Contains(t, w.Said(run("--from", "9999")...), "beyond the end of every partition")
	require.Empty(t, w.Said(run("--from", "2")...))
	require.Contains(t, w.Said("export", "shop/t~3", "--to", t.TempDir(), "--from", "3"), "end before LSN 2")
	w.OK("log", "trim", "shop/t~3", "--before", "2", "--yes")
	require.Regexp(t, `trimmed +partition 3, offsets 0 to 0`, w.OK("topic", "export", "shop/t", "--to", t.TempDir()))

	w.OK("topic", "delete", "shop/t", "--yes")
	w.OK("topic", "create", "shop/t", "--partitions", "5")
	code, _ := follower.End()
	require.Equal(t, exit.NotFound, code, follower.Said())
	require.Contains(t, w.Fails(exit.Conflict, run()...), "another topic that had the name")
}
