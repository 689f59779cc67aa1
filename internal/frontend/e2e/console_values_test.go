package e2e

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

func TestConsoleShowsALargeValueAsOneRow(t *testing.T) {
	const size = 3 << 20
	w := open(t, node.Config{})
	log, err := w.Client().Create(t.Context(), "a", wpd.LogConfig{})
	require.NoError(t, err)
	writer, err := log.Writer(t.Context())
	require.NoError(t, err)
	lsn, err := writer.AppendValue(t.Context(), bytes.NewReader(make([]byte, size)), nil)
	require.NoError(t, err)
	require.NoError(t, writer.Close())

	var entries []any
	next := w.stream("", readEntries, `{"log":"a"}`)
	for line := next(); line["end"] == nil; line = next() {
		require.Nil(t, line["error"])
		entries = append(entries, line.at("result", "entries").([]any)...)
	}
	records := w.call(200, "", "console/TopicRecords", fmt.Sprintf(`{"topic":"a","id":"%d"}`, log.ID()))["records"]
	for _, rows := range []any{entries, records} {
		require.Len(t, rows, 1)
		row := rows.([]any)[0].(map[string]any)
		require.Equal(t, fmt.Sprint(lsn), row["lsn"])
		require.Equal(t, fmt.Sprint(size), row["valueBytes"])
	}
}
