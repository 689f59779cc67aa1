package e2e

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestSearchGroupsPartitions(t *testing.T) {
	w := open(t, node.Config{Auth: withTokens(t)})
	ctx := t.Context()
	_, err := w.Logs().Topics().Create(ctx, "t", 12, topics.Config{}, false)
	require.NoError(t, err)
	for _, name := range []string{"grown", "t2"} {
		_, err = w.Client().Create(ctx, name, wpd.LogConfig{})
		require.NoError(t, err)
	}
	_, err = w.Logs().Topics().Grow(ctx, "grown", 2, false)
	require.NoError(t, err)
	for name, entries := range map[string]int{"t~1": 3, "t~11": 3, "t2": 5, "grown": 1, "grown~1": 1} {
		log, err := w.Client().Log(ctx, name)
		require.NoError(t, err)
		writer, err := log.Writer(ctx)
		require.NoError(t, err)
		_, err = writer.AppendBatch(ctx, make([]wpd.Entry, entries))
		require.NoError(t, err)
		require.NoError(t, writer.Close())
	}
	rows := func(token, request string) (all []string) {
		for _, found := range w.call(200, token, "console/SearchLogs", request).at("logs").([]any) {
			row := object(found.(map[string]any))
			all = append(all, fmt.Sprint(row.at("log", "name"), " ", row.at("log", "tailLsn"), " ", row.at("topic") == true))
		}
		return all
	}
	require.Equal(t, []string{"grown 3 true", "t 7 true", "t2 6 false"}, rows(root, `{}`))
	require.Equal(t, []string{"t 7 true", "t2 6 false", "grown 3 true"}, rows(root, `{"sort":"-entries"}`))
	require.Equal(t, []string{"t~9 1 false", "t~10 1 false", "t~11 4 false"}, rows(root, `{"topic":"t","offset":9}`))
	_, err = w.Client().Create(ctx, "no..topic", wpd.LogConfig{})
	require.NoError(t, err)
	require.Len(t, rows(root, `{"topics":true}`), 3)
	reader := w.token("reader", wpd.TokenConfig{}, "read:grown")
	require.Equal(t, []string{"grown 3 true"}, rows(reader, `{}`))
	require.Empty(t, rows(reader, `{"topic":"t"}`))
}
