package e2e

import (
	"crypto/rand"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
)

var compacted = wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true, DirtyRatio: 1e-9}}

func (a *linesAPI) clean(removed uint64) {
	a.t.Helper()
	report, err := a.Client().RunGC(a.t.Context())
	require.NoError(a.t, err)
	require.Equal(a.t, removed, report.RemovedEntries)
}

func TestCompactedLog(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.create("t", compacted)
	for i, key := range "abaacaad" {
		a.want(200, "POST", "entries/t", fmt.Sprintf(`{"key":"%c","data":%d}`, key, i+1))
	}
	a.want(200, "POST", "entries/t", `{"key":"d","tombstone":true}`)
	_, before := a.want(200, "GET", "stream/t", "")
	a.clean(5)
	text, _ := a.want(200, "GET", "stream/t", "", "If-None-Match", before.Get("ETag"))
	require.Equal(t, "257", text)
	a.says(200, "GET", "entries/t?from=8", "", `"key":"d","tombstone":true`)

	a.want(200, "POST", "entries/t", numbered(10, 12))
	for query, want := range map[string]string{
		"": "2 5 7 9 10 11 12", "from=3&to=5&strict=false": "", "to=7&strict=false": "2 5", "from=-2": "11 12", "from=-5": "7 9 10 11 12", "from=-6&limit=1": "5",
		"follow&limit=2": "2 5", "where=lsn>2&limit=2": "5 7", "from=tail&limit=1": "",
	} {
		text, _ := a.want(200, "GET", "entries/t?"+query, "")
		require.Equal(t, want, values(t, text, "lsn"), query)
	}
	from := "earliest"
	for _, want := range []string{"2 5 7", "9 10 11", "12", ""} {
		text, h := a.want(200, "GET", "entries/t?limit=3&from="+from, "")
		require.Equal(t, want, values(t, text, "lsn"))
		from = h.Get("Stream-Next-Offset")
	}
}

// Each query has its own node, which would cut off a client if several stalled ones held its memory for responses.
func TestCleaningOvertakesARead(t *testing.T) {
	testenv.FullOnly(t, "needs a table that is larger than all buffers")
	for name, query := range map[string]string{"all": "", "to": "to=65", "limit": "limit=100"} {
		t.Run(name, func(t *testing.T) {
			a := newLinesAPI(t, node.Config{})
			w, err := a.create("t", compacted).Writer(t.Context())
			require.NoError(t, err)
			defer w.Close()
			data := make([]byte, 512<<10)
			for key := range 64 {
				rand.Read(data)
				_, err := w.AppendBatch(t.Context(), []wpd.Entry{wpd.Keyed(fmt.Append(nil, key), data)})
				require.NoError(t, err)
			}
			stalled := a.open(200, "GET", "entries/t?"+query, "").Body
			a.want(200, "POST", "entries/t", `{"key":"63","data":"moved"}`)
			a.clean(1)
			body, err := io.ReadAll(stalled)
			require.ErrorIs(t, err, io.ErrUnexpectedEOF)
			require.Contains(t, string(body[len(body)-100:]), `"status":409,"next_lsn":65`)
		})
	}
}
