package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestTransactionCommandsAndReaders(t *testing.T) {
	t.Parallel()
	ctx, bucket := t.Context(), connect.FileURL(t.TempDir())
	config := node.Config{Bucket: bucket, DataDir: t.TempDir(), Listen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0", Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}}
	config.HTTPAPI.Enabled = true
	w := clitest.OnRealTime(t).Serve(config)
	get := func(path string) (body, next string) {
		r, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(fmt.Sprintf("http://%s/v1/%s", w.Node.HTTPAddr(), path))
		require.NoError(t, err)
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		return string(b), r.Header.Get("Stream-Next-Offset")
	}
	multi := func(value string, flags ...string) []string {
		return append([]string{"append", "--multi", "--create", clitest.InputFile(t, fmt.Sprintf(`{"log":"a","data":%q}`+"\n"+`{"log":"b","data":%[1]q}`, value))}, flags...)
	}
	require.Equal(t, w.OK(multi("one", "--id", "k", "-o", "json")...), w.OK(multi("one", "--id", "k", "-o", "json")...))
	require.Regexp(t, `(?s)the id "k" has committed .* other entries.*higher --sequence`, w.Fails(exit.Conflict, multi("other", "--id", "k")...))
	require.Contains(t, w.Fails(exit.Usage, multi("x", "--producer", "p")...), "exclude each other")
	require.Contains(t, w.Fails(exit.Usage, "append", "--multi", clitest.InputFile(t, `{"data":"x"}`)), "line 1: it names no log")

	p, err := kgo.NewClient(kgo.SeedBrokers(w.Node.KafkaAddr().String()), kgo.TransactionalID("x"), kgo.TransactionTimeout(time.Hour))
	require.NoError(t, err)
	defer p.Close()
	require.NoError(t, errors.Join(p.BeginTransaction(), p.ProduceSync(ctx, &kgo.Record{Topic: "a", Value: []byte("aborted")}).FirstErr()))
	w.OK(multi("two")...)
	files := t.TempDir()
	for _, args := range [][]string{{"read", "a", "--linearizable=false"}, {"read", "a", "--cursor", "once", "--linearizable=false"}, {"log", "show", "a"}, {"export", "a", "--to", files, "--strict=false"}} {
		require.Contains(t, w.Said(args...), "LSN 3, before an open transaction")
	}
	for _, args := range [][]string{{"read", "a"}, {"read", "a", "--cursor", "once"}, {"topic", "read", "a"}} {
		code, _, said := w.Run(append(args, "--linearizable=false", "--strict")...)
		require.Equal(t, exit.Conflict, code, said)
	}
	require.Regexp(t, `\nx +Ongoing .*\n$`, w.OK("transaction", "list", "--log", "a"))
	require.Empty(t, w.OK("transaction", "list", "--log", "b"))
	body, next := get("stream/a?strict=false")
	require.Equal(t, "one", body)

	follower := w.Go("read", "a", "--cursor", "c", "--follow")
	require.Equal(t, "one", strings.TrimSpace(follower.Line()))

	w.OK("transaction", "abort", "x")
	require.Equal(t, "two", strings.TrimSpace(follower.Line()))
	require.Error(t, p.EndTransaction(ctx, kgo.TryCommit))
	require.Contains(t, w.Fails(exit.Conflict, "transaction", "abort", "x"), "no open transaction")
	require.Contains(t, w.OK("transaction", "show", "x"), "operator")
	body, _ = get("stream/a?offset=" + next)
	require.Equal(t, "two", body)
	for query, lines := range map[string]int{"from=-1": 1, "limit=2": 2} {
		body, _ = get("entries/a?" + query)
		require.Equal(t, lines, strings.Count(body, "\n"), query)
		require.Contains(t, body, `"two"`)
	}
	require.Contains(t, w.OK("export", "a", "--to", files), "1 entry")
	require.Equal(t, "2\n", w.OK("read", "a", "--count"))
	require.Equal(t, "one\ntwo\n", (&clitest.World{T: t}).OK("read", "a", "--bucket", bucket))
}
