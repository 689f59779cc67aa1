package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/node"
)

// newExpiredTable creates the log t with entries at the LSNs 1, 2, 3 and 6. The tombstone at LSN 5 has expired.
func newExpiredTable(t *testing.T) (a *linesAPI, trim func()) {
	a = newLinesAPI(t, node.Config{})
	config := compacted
	config.Compaction.TombstoneAge = time.Microsecond
	log := a.create("t", config)
	for _, line := range []string{`"a","data":1`, `"b","data":1`, `"c","data":1`, `"d","data":1`, `"d","tombstone":true`, `"e","data":2`} {
		a.want(200, "POST", "entries/t", `{"key":`+line+`}`)
	}
	a.clean(1)
	a.clean(1)
	return a, func() { require.NoError(t, log.Trim(t.Context(), 2)) }
}

// expireTombstoneOfA lets a tombstone expire that every reader of newExpiredTable needs.
func (a *linesAPI) expireTombstoneOfA() {
	a.want(200, "POST", "entries/t", `{"key":"a","tombstone":true}`+"\n"+`{"key":"f","data":1}`)
	a.clean(1)
	a.clean(1)
}

func TestPagesOfATableAtPlainLSNs(t *testing.T) {
	a, _ := newExpiredTable(t)
	a.want(200, "POST", "entries/t", `{"key":"g","data":2}`)
	for query, want := range map[string][]int{
		"limit=1&large_values":      {1, 2, 3, 6, 7},
		"limit=2":                   {1, 2, 3, 6, 7},
		"limit=2&where=json%3D%3D1": {1, 2, 3},
		"limit=9&where=json%3D%3D1": {1, 2, 3}, // the first page passes the cleaned part, and the second returns to it
	} {
		var got []int
		for from := ""; ; {
			text, h := a.want(200, "GET", "entries/t?"+query+from, "")
			if text == "" {
				break
			}
			for line := range strings.Lines(text) {
				var entry struct{ LSN int }
				require.NoError(t, json.Unmarshal([]byte(line), &entry))
				got = append(got, entry.LSN)
				from = fmt.Sprintf("&from=%d&life=%s", entry.LSN+1, h.Get("Log-Life"))
			}
		}
		require.Equal(t, want, got, query)
	}

	_, h := a.want(200, "GET", "entries/t?limit=1&large_values", "")
	life := "&life=" + h.Get("Log-Life")
	a.want(200, "GET", "value/t?lsn=1"+life, "")
	a.says(410, "GET", "entries/t?from=2", "", "Log-Life")
	a.expireTombstoneOfA()
	a.says(410, "GET", "entries/t?from=2"+life, "", "missed deletions")
}

func TestPagesOfATableAtACursor(t *testing.T) {
	a, trim := newExpiredTable(t)
	open := func(name string) (cursor struct {
		Offset string
		Epoch  uint64
	}) {
		text, _ := a.want(200, "POST", "cursor/"+name+"/t", "")
		require.NoError(t, json.Unmarshal([]byte(text), &cursor))
		return cursor
	}
	step := func(name string) string {
		cursor := open(name)
		a.want(200, "GET", "stream/t?offset="+cursor.Offset, "")
		text, h := a.want(200, "GET", "entries/t?limit=1&from="+cursor.Offset, "")
		a.want(200, "PUT", fmt.Sprintf("cursor/%s/t?offset=%s&epoch=%d", name, h.Get("Stream-Next-Offset"), cursor.Epoch), "")
		return text
	}
	for _, key := range "abce" {
		require.Contains(t, step("whole"), fmt.Sprintf(`"key":"%c"`, key))
	}
	step("late")
	a.expireTombstoneOfA()
	a.says(410, "GET", "entries/t?from="+open("late").Offset, "", "missed deletions")

	trim()
	for _, key := range "bcef" {
		require.Contains(t, step("trimmed"), fmt.Sprintf(`"key":"%c"`, key))
	}
}
