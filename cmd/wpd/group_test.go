package main

import (
	"encoding/json"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestGroupCommands(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	w := clitest.OnRealTime(t).Serve(node.Config{
		Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"), Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"},
	})
	for says, args := range map[string][]string{
		"--to is missing":    {"reset", "g"},
		"an offset from 0":   {"reset", "g", "--to", "start"},
		"lies in the future": {"reset", "g", "--to", "2999-01-01T00:00:00Z"},
		"TOPIC:0,2":          {"reset", "g", "--to", "0", "--topic", "t:x"},
		"control characters": {"show", "a\x1bb"},
	} {
		require.Contains(t, w.Fails(exit.Usage, append([]string{"group"}, args...)...), says)
	}
	require.Contains(t, w.Said("group", "list"), "no groups")
	w.OK("topic", "create", "shop/t", "--partitions", "2")
	require.Contains(t, w.Said("group", "reset", "g", "--to", "latest", "--topic", "shop/t", "--dry-run"), "nothing was changed")
	require.Contains(t, w.Said("group", "reset", "g", "--to", "2001-02-03T04:05:06+01:00", "--topic", "shop/t", "--dry-run"), "appended at 2001-02-03T03:05:06Z or later")
	for _, args := range [][]string{{"show", "g"}, {"delete", "g"}, {"reset", "g", "--to", "0"}, {"reset", "g", "--to", "0", "--topic", "shop/t:2"}} {
		w.Fails(exit.NotFound, append([]string{"group"}, args...)...)
	}

	c, err := kgo.NewClient(kgo.SeedBrokers(w.Node.KafkaAddr().String()), kgo.ClientID("app\x1b[2J"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumerGroup("g"), kgo.ConsumeTopics("shop..t"), kgo.DisableAutoCommit())
	require.NoError(t, err)
	defer c.Close()
	for range 5 {
		require.NoError(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "shop..t"}).FirstErr())
	}
	require.NoError(t, c.CommitRecords(t.Context(), c.PollRecords(t.Context(), 1).Records()...))
	require.Regexp(t, `g +Stable +1 +4 +shop\.\.t`, w.OK("group", "list"))
	shown := w.OK("group", "show", "g")
	require.Regexp(t, `(?s)assignor +cooperative-sticky.*app.*127.0.0.1 +2 .*shop\.\.t +0 +1 +5 +4 +1 .*shop\.\.t +1 +- +0 +- +1`, shown)
	require.NotContains(t, shown, "\x1b")
	require.Contains(t, w.Fails(exit.Conflict, "group", "reset", "g", "--to", "earliest"), "has members")
	w.Fails(exit.Conflict, "group", "delete", "g")
	c.Close()

	lag := func() uint64 {
		var j struct {
			Expires *time.Time `json:"expires"`
			Lag     uint64     `json:"lag"`
		}
		require.NoError(t, json.Unmarshal([]byte(w.OK("group", "show", "g", "-o", "json")), &j))
		require.NotNil(t, j.Expires)
		return j.Lag
	}
	require.Regexp(t, `shop\.\.t +0 +1 +5\nshop\.\.t +1 +- +0`, w.OK("group", "reset", "g", "--to", "latest", "--dry-run"))
	require.EqualValues(t, 4, lag())
	for to, want := range map[string]uint64{"latest": 0, "earliest": 5, "3": 2, "-1h": 5} {
		w.OK("group", "reset", "g", "--to", to, "--topic", "shop..t:0")
		require.Equal(t, want, lag(), to)
	}
	require.Contains(t, w.Fails(exit.Usage, "group", "reset", "g", "--to", "6", "--topic", "shop..t:0"), "beyond the end, which is 5")
	w.OK("group", "delete", "g")
	require.Empty(t, w.OK("group", "list", "-o", "json"))
}
