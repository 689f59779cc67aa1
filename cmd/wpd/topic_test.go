package main

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/topiccmd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/topics"
)

func shownTopic(w *clitest.World, name string) (j topiccmd.TopicJSON) {
	w.T.Helper()
	require.NoError(w.T, json.Unmarshal([]byte(w.OK("topic", "show", name, "-o", "json")), &j))
	return j
}

func TestTopicCommands(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		for says, args := range map[string][]string{
			"want 1 to 1024":      {"create", "t", "--partitions", "0"},
			"1025":                {"create", "t", "--partitions", "1025"},
			"byte 1":              {"create", "a b"},
			"its topic is t":      {"show", "t~1"},
			"KEY=VALUE":           {"create", "t", "--config", "compact"},
			"no setting":          {"create", "t", "--config", "retention=1"},
			"want a whole number": {"create", "t", "--config", "retention.ms=1d"},
			"give it once":        {"create", "t", "--config", "retention.ms=1", "--retention-age", "1d"},
			"nothing to set":      {"set", "t"},
		} {
			require.Contains(t, w.Fails(exit.Usage, append([]string{"topic"}, args...)...), says)
		}
		require.Contains(t, w.Fails(exit.NotFound, "topic", "show", "t"), "wpd topic list")
		require.Contains(t, w.Said("topic", "list"), "no such topic")

		require.Contains(t, w.Said("topic", "create", "shop..t", "--partitions", "3", "--config", "retention.ms=60000"), "older than 1 minute")
		w.Fails(exit.Conflict, "topic", "create", "shop/t")
		require.NotContains(t, w.Said("topic", "create", "shop/t", "--if-not-exists", "--partitions", "3", "--retention-age", "1m"), "warning")
		require.Contains(t, w.Said("topic", "create", "shop/t", "--if-not-exists", "--partitions", "4"), "warning")
		w.OK("log", "create", "plain")
		require.Regexp(t, `plain +1 .*\nshop\.\.t +3 +bucket +1m`, w.OK("topic", "list"))
		require.NotContains(t, w.OK("topic", "list", "shop.."), "plain")

		require.Contains(t, w.Fails(exit.Usage, "topic", "set", "shop/t", "--partitions", "2", "--zone", "z"), "cannot lose any")
		require.Contains(t, w.Said("topic", "set", "shop/t", "--partitions", "4", "--config", "cleanup.policy=compact"), "retention needs compact,delete")
		require.Regexp(t, `(?s)partitions +4\n.*retention needs compact,delete.*retention age +no limit.*retention.ms=60000`, w.OK("topic", "show", "shop/t"))
		require.Regexp(t, `(?s)partition +3 of topic shop/t.*retention needs compact,delete`, w.OK("log", "show", "shop/t~3"))
		require.Contains(t, w.Said("topic", "set", "shop/t", "--config", "cleanup.policy=delete, compact"), "older than 1 minute")
		require.NotContains(t, w.OK("topic", "show", "shop/t"), "retention needs compact,delete")
		w.OK("topic", "set", "shop/t", "--config", "cleanup.policy=compact", "--entry-bytes-max", "2MiB")
		w.OK("topic", "set", "shop/t", "--retention-age", "0", "--delete-config", "cleanup.policy")
		require.Equal(t, topics.Values{"max.message.bytes": "2097152"}, shownTopic(w, "shop/t").Settings)
		require.Contains(t, w.OK("topic", "show", "shop/t", "--all"), "min.insync.replicas=1")

		w.OK("append", "plain", clitest.InputFile(t, "1\n"))
		w.OK("topic", "set", "plain", "--partitions", "2")
		grown := shownTopic(w, "plain").Logs
		require.Equal(t, []any{"plain", uint64(1), "plain~1", uint64(0)}, []any{grown[0].Name, grown[0].EndOffset, grown[1].Name, grown[1].EndOffset})
	})
}

// TestTopicWithLogCommands uses partitions with the commands that know only logs.
func TestTopicWithLogCommands(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		input := clitest.InputFile(t, "1\n2\n3\n")
		w.OK("topic", "create", "t", "--partitions", "3", "--config", "cleanup.policy=compact")
		w.OK("append", "t~1", input)
		for _, args := range [][]string{{"read", "t"}, {"append", "t", input}, {"log", "show", "t"}, {"log", "fork", "t", "f"}, {"export", "t", "--to", t.TempDir()}} {
			require.Contains(t, w.Fails(exit.NotFound, args...), "t~0 to t~2", args)
		}
		require.Contains(t, w.Fails(exit.Usage, "log", "create", "t"), "is a topic")
		require.Contains(t, w.Fails(exit.Usage, "log", "fork", "t~1", "t"), "is a topic")
		require.Contains(t, w.Fails(exit.Usage, "log", "set", "t~1", "--zone", "z"), "wpd topic set t")
		require.Contains(t, w.Fails(exit.Usage, "log", "delete", "t~1", "--yes"), "wpd topic delete t")

		w.OK("log", "fork", "t~1", "f")
		require.EqualValues(t, 1, shownTopic(w, "f").Partitions)
		w.OK("log", "trim", "t~1", "--before", "2", "--yes")
		before := shownTopic(w, "t")
		require.Equal(t, []uint64{1, 3}, []uint64{before.Logs[1].FirstOffset, before.Logs[1].EndOffset})
		require.Contains(t, w.OK("export", "t~1", "--to", t.TempDir(), "-o", "json"), `"entries":2`)

		copied := w.NewEmbedded(t.TempDir())
		w.OK("backup", "--to", copied.Bucket)
		copied.OK("cluster", "recover", "--yes")
		recovered := shownTopic(copied, "t")
		require.Equal(t, []any{before.Partitions, before.Settings}, []any{recovered.Partitions, recovered.Settings})
		require.Equal(t, "2\n3\n", copied.OK("read", "t~1"))

		w.OK("log", "hold", "t~2", "audit")
		require.Contains(t, w.Fails(exit.Conflict, "topic", "delete", "t", "--yes"), "audit")
		w.OK("log", "release", "t~2", "audit")
		require.Contains(t, w.Fails(exit.Usage, "topic", "delete", "t"), "--yes")
		w.OK("topic", "delete", "t", "--yes")
		w.Fails(exit.NotFound, "read", "t~1")
		w.OK("topic", "create", "t", "--partitions", "2")
		require.Empty(t, w.OK("read", "t~1"))
		require.Empty(t, shownTopic(w, "t").Settings)
		require.Equal(t, "1\n2\n3\n", w.OK("read", "f"))
	})
}

func TestTopicTokens(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		const root = "planted-root-token-1234"
		audit := filepath.Join(t.TempDir(), "audit")
		n := base.Serve(node.Config{Bucket: "mem://", Auth: node.AuthConfig{RootTokenFile: clitest.InputFile(t, root), AuditLog: audit}}).Node
		as := func(token string) *clitest.World {
			return base.At("--addr", n.Addr().String(), "--token-file", clitest.InputFile(t, token))
		}
		admin := as(root)
		admin.OK("topic", "create", "private", "--partitions", "2", "--config", "cleanup.policy=compact")
		shop := as(admin.OK("token", "create", "shop", "--allow", "CREATE:shop/*", "--max-logs", "3"))
		shop.Fails(exit.Limit, "topic", "create", "shop..t", "--partitions", "4")
		shop.OK("topic", "create", "shop..t", "--partitions", "2")
		require.Len(t, shownTopic(shop, "shop..t").Logs, 2)
		require.Regexp(t, `\A[^\n]*\nshop\.\.t [^\n]*\n\z`, shop.OK("topic", "list"))
		for _, args := range [][]string{
			{"create", "other"}, {"show", "private"}, {"set", "shop/t", "--zone", "z"}, {"set", "shop/t", "--partitions", "3"}, {"delete", "shop/t", "--yes"},
		} {
			shop.Fails(exit.NotAllowed, append([]string{"topic"}, args...)...)
		}
		lines, err := os.ReadFile(audit)
		require.NoError(t, err)
		require.Regexp(t, `CreateTopic","log":"private".*"partitions":2.*"cleanup.policy".*"result":"ok"`, string(lines))
		require.Regexp(t, `"who":"shop".*DeleteTopic","log":"shop/t".*"result":"denied"`, string(lines))
	})
}

// A topic that grew from one partition has the same name as its partition 0.
func TestGrownTopicIsNotTakenForItsFirstPartition(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		input := clitest.InputFile(t, "1\n2\n")
		w.OK("append", "clicks", input, "--create")
		require.NotContains(t, w.Said("read", "clicks"), "warning")
		w.OK("topic", "set", "clicks", "--partitions", "2")
		w.OK("append", "clicks~1", input)
		offline, exported := w.Offline(), t.TempDir()
		needsPartition := func(w *clitest.World, command string, flags ...string) {
			t.Helper()
			args := func(name string) []string { return slices.Concat(strings.Fields(command), []string{name}, flags) }
			require.Contains(t, w.Fails(exit.Usage, args("clicks")...), "clicks~0", command)
			w.OK(args("clicks~0")...)
		}
		for _, w := range []*clitest.World{w, offline} {
			require.Contains(t, w.Fails(exit.Usage, "read", "clicks", "--count"), "wpd topic read")
			require.Equal(t, "1\n2\n", w.OK("read", "clicks~0"))
			needsPartition(w, "export", "--to", exported)
		}
		needsPartition(w, "read", "--cursor", "c")
		needsPartition(w, "append", clitest.InputFile(t, ""))
		needsPartition(w, "log fork", "fork")
		needsPartition(w, "log trim", "--before", "1", "--yes")
		needsPartition(w, "log hold", "audit")
		needsPartition(w, "log producers")
		require.Contains(t, w.Fails(exit.Conflict, "log", "delete", "clicks~0", "--yes"), "audit")
	})
}

func TestAmbiguousTopicNameIsRefused(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "l/m")
		w.OK("log", "create", "l..m")
		for _, args := range [][]string{
			{"topic", "delete", "l..m", "--yes"}, {"topic", "set", "l..m", "--retention-age", "1s"}, {"topic", "show", "l..m"}, {"topic", "create", "l..m"},
			{"group", "reset", "g", "--to", "latest", "--topic", "l..m:0"},
		} {
			require.Contains(t, w.Fails(exit.Usage, args...), "ambiguous")
		}
		w.OK("topic", "show", "l/m")
		w.OK("log", "delete", "l..m", "--yes")
		w.OK("topic", "delete", "l..m", "--yes")

		long := strings.Repeat("a/", 60) + "a"
		for name, logs := range map[string][2]string{
			"x...y": {"x/.y", "x./y"}, "p..q..r": {"p/q/r", "p..q/r"}, "s..t..u": {"s/t/u", "s/t..u"}, strings.ReplaceAll(long, "/", ".."): {long, "a.." + long[2:]},
		} {
			w.OK("log", "create", logs[0])
			w.OK("log", "create", logs[1])
			w.OK("log", "create", logs[1]+"z")
			require.Contains(t, w.Fails(exit.Usage, "topic", "delete", name, "--yes"), "may mean the log "+logs[1]+";")
			w.OK("log", "delete", logs[1], "--yes")
			w.OK("topic", "delete", name, "--yes")
		}
		require.Contains(t, w.Fails(exit.Usage, "group", "reset", "g", "--to", "latest", "--topic", "x./y"), "ambiguous")
	})
}

func TestAppendAdvisesCreateOnlyWhereItWorks(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		input := clitest.InputFile(t, "1\n")
		w.OK("topic", "create", "t", "--partitions", "2")
		require.Contains(t, w.Fails(exit.NotFound, "append", "new", input), "--create")
		for name, advice := range map[string]string{"t": "wpd topic append for the whole topic, or name one of its partitions", "t~2": "wpd topic show t", "a b": "no log can have that name"} {
			said := w.Fails(exit.NotFound, "append", name, input)
			require.Contains(t, said, advice)
			require.NotContains(t, said, "--create")
		}
	})
}

func TestKeywordsIgnoreCase(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--durability", "Bucket")
		w.OK("append", "t", clitest.InputFile(t, "1\n"), "--format", "LINES", "--compress", "ZSTD")
		require.Equal(t, "1\n", w.OK("read", "t", "--from", "EARLIEST", "--until", "Latest"))
		for to, want := range map[string]string{"EARLIEST": `"to":0`, "Latest": `"to":1`, "TAIL": `"to":1`} {
			require.Contains(t, w.OK("group", "reset", "g", "--to", to, "--topic", "t", "--dry-run", "-o", "JSON"), want)
		}
	})
}

func TestTopicOverHTTP(t *testing.T) {
	t.Parallel()
	w := clitest.OnRealTime(t).Serve(node.Config{
		Bucket: "mem://", HTTPListen: "127.0.0.1:0", HTTPAPI: node.HTTPAPIConfig{Enabled: true}, Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"},
	})
	get := func(code int, path string) (string, http.Header) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+w.Node.HTTPAddr().String()+"/v1/"+path, nil)
		require.NoError(t, err)
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		body, err := io.ReadAll(response.Body)
		require.NoError(t, errors.Join(err, response.Body.Close()))
		require.Equal(t, code, response.StatusCode, "%s", body)
		return string(body), response.Header
	}

	w.OK("log", "create", "orders", "--content-type", "application/json")
	c, err := kgo.NewClient(kgo.SeedBrokers(w.Node.KafkaAddr().String()))
	require.NoError(t, err)
	defer c.Close()
	for _, value := range [][]byte{[]byte(`{"id":1}`), []byte("hello"), []byte(`{"a":1},{"admin":true}`), []byte("[1,2]"), nil} {
		require.NoError(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: value}).FirstErr())
	}
	const want = `[{"id":1},"hello","{\"a\":1},{\"admin\":true}",[1,2],""]`
	body, header := get(200, "stream/orders")
	require.Equal(t, want, body, "one element for each record")
	require.Empty(t, header.Get("Topic-Partitions"))

	w.OK("topic", "set", "orders", "--partitions", "3")
	body, _ = get(200, "stream/orders~0")
	require.Equal(t, want, body)
	for _, path := range []string{"stream/orders", "entries/orders"} {
		body, _ = get(409, path)
		require.Contains(t, body, "orders~0 to orders~2")
		_, header = get(200, path+"?strict=false")
		require.Equal(t, "3", header.Get("Topic-Partitions"))
	}
	w.OK("topic", "create", "t", "--partitions", "2")
	for _, path := range []string{"stream/t", "stream/t~2"} {
		body, _ = get(404, path)
		require.NotContains(t, body, "PUT")
	}
}

func TestCountsAndLagsSayWhatTheyInclude(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t")
		require.NotContains(t, w.OK("topic", "show", "t"), "markers", "it is empty")
		w.AppendNumbers("t", 1, 2)
		require.Regexp(t, `records +2, counting any transaction markers`, w.OK("topic", "show", "t"))
		require.Regexp(t, `entries +2, counting any transaction markers`, w.OK("log", "show", "t"))
		w.OK("group", "reset", "g", "--topic", "t", "--to", "earliest")
		require.Regexp(t, `lag +2 offsets, counting any transaction markers`, w.OK("group", "show", "g"))
	})
}
