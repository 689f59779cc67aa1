package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestExpiredTombstonesAreReported(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "p", "--compact", "--tombstone-age", "0")
		w.OK("append", "p", "--key", "a", clitest.InputFile(t, "1\n"))
		lake := t.TempDir()
		w.OK("export", "p", "--to", lake)
		w.OK("append", "p", "--format", "json", clitest.InputFile(t, `{"key":"a","tombstone":true}
		{"key":"b","data":2}`))
		w.OK("read", "p", "--cursor", "late", "--limit", "1")
		for range 2 {
			w.OK("gc", "run", "--wait")
		}
		for range 2 { // the cursor stays
			said := w.Fails(exit.Conflict, "read", "p", "--cursor", "late")
			require.Regexp(t, "wpd cursor set p late earliest .* wpd cluster upgrade .* --strict=false", said)
		}
		require.Contains(t, w.Fails(exit.Conflict, "topic", "tail", "p", "--from", "1"), "may have missed deletions")
		require.Contains(t, w.Said("topic", "read", "p", "--from", "1", "--strict=false"), "may have missed deletions")
		require.Empty(t, w.Said("topic", "read", "p"))
		require.Contains(t, w.Said("read", "p", "--cursor", "late", "--strict=false"), "may have missed deletions")
		require.Empty(t, w.Said("read", "p", "--cursor", "new"))
		bucket := w.Offline()
		for _, from := range []*clitest.World{w, bucket} {
			require.Contains(t, from.Said("read", "p", "--from", "2", "--strict=false"), "may have missed deletions")
			require.Empty(t, from.Said("read", "p"))
			require.Contains(t, from.Fails(exit.Conflict, "read", "p", "--from", "2"), "strict=false")
		}
		for range 2 { // the destination remembers
			code, _, said := w.Run("export", "p", "--to", lake)
			require.Equal(t, exit.Conflict, code, said)
		}
		require.Contains(t, w.Said("export", "p", "--to", lake, "--strict=false"), "may have missed deletions")
		require.Contains(t, w.Said("export", "p", "--to", lake), "may have missed deletions", "it is accepted, and still true")
		require.NotContains(t, w.Said("export", "p", "--to", t.TempDir()), "missed")
		require.Contains(t, w.Said("log", "hold", "p", "h"), "already cleaned before LSN 4")
		require.Contains(t, w.Said("cursor", "set", "p", "late", "2", "--hold"), "already cleaned before LSN 4")
	})
}

// A tombstone that expires during a read of the bucket matters only if the read has not got to it yet.
func TestTombstoneExpiresDuringABucketRead(t *testing.T) {
	t.Parallel()
	for place, want := range map[string]int{"behind": exit.Done, "ahead": exit.Conflict} {
		t.Run(place, func(t *testing.T) {
			clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
				w.OK("topic", "create", "t", "--partitions", "2", "--compact", "--compact-dirty-ratio", "0", "--tombstone-age", "0")
				w.OK("gc", "run", "--wait") // its checkpoint tells the bucket of the partitions
				w.OK("append", "t~0", "--key", "gone", clitest.InputFile(t, "1\n"))
				tombstone := []string{"append", "t~0", "--format", "json", clitest.InputFile(t, `{"key":"gone","tombstone":true}`)}
				if place == "behind" {
					w.OK(tombstone...)
				}
				value := clitest.InputFile(t, strings.Repeat("x", 64<<10)+"\n")
				for key := range 64 { // more fragments than a read fetches ahead
					w.OK("append", "t~0", "--key", fmt.Sprint(key), value)
				}
				if place == "ahead" {
					w.OK(tombstone...)
				}
				w.OK("append", "t~0", "--key", "last", clitest.InputFile(t, "1\n")) // a log's last entry never expires

				resume := make(chan struct{})
				reads := make(map[string]*stalledRead)
				for _, source := range []string{"read t~0", "topic read t", "topic read t -p 0"} {
					for _, flags := range []string{"", " --limit 65"} {
						reads[source+flags] = startStalled(w.Offline(), strings.Fields(source+flags), resume)
					}
				}
				for range 2 {
					w.OK("gc", "run", "--wait")
				}
				close(resume)
				for command, r := range reads {
					assert.Equal(t, want, <-r.code, "%s: %s", command, &r.stderr)
				}
				require.Contains(t, w.Said("read", "t~0", "--from", "2", "--count", "--strict=false"), "may have missed deletions", "the tombstone has expired")
			})
		})
	}
}
