package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestStrictReadsOfTheCleanedPart(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		bucket := w.Offline()
		w.OK("topic", "create", "t", "--compact", "--tombstone-age", "0")
		var after []string
		for _, line := range []string{`{"key":"a","data":1}`, `{"key":"b","data":1}`, `{"key":"a","tombstone":true}`, `{"key":"c","data":1}`} {
			w.OK("append", "t", "--format", "json", clitest.InputFile(t, line))
			after = append(after, time.Now().Format(time.RFC3339Nano))
		}
		for range 2 {
			w.OK("gc", "run", "--wait")
		}
		want := func(code int, from *clitest.World, command string) {
			got, _, said := from.Run(strings.Fields(command)...)
			require.Equal(t, code, got, "%s %v: %s", command, from.Flags, said)
		}
		for since, code := range map[string]int{after[0]: exit.Conflict, after[1]: exit.Conflict, after[2]: exit.Done, after[3]: exit.Done, "2001-01-01T00:00Z": exit.Done} {
			want(code, w, "read t --from "+since)
			want(code, bucket, "read t --from "+since)
			want(code, w, "topic read t --from "+since)
			w.OK("cursor", "set", "t", "c", since)
			want(code, w, "read t --cursor c")
		}
		for to, code := range map[string]int{"3": exit.Conflict, "5": exit.Done} {
			want(code, w, "read t --to "+to)
			want(code, bucket, "read t --to "+to)
			want(code, w, "topic read t --to "+to)
			want(code, w, "read t --cursor c"+to+" --to "+to)
		}
	})
}

func TestStrictAtAnOpenTransaction(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		w := newReadWorld(base)
		w.openATransaction()
		for _, command := range []string{"read t~0", "read t~0 --cursor c", "topic read t"} {
			began := time.Now()
			require.Contains(t, w.Said(strings.Fields(command+" --strict=false")...), "open transaction", command)
			require.Less(t, time.Since(began), time.Second, command)
		}
		w.OK("read", "--prefix", "t", "--strict=false")
		for _, command := range []string{"read t~0", "topic read t"} {
			for _, bound := range []string{" --limit 99", " --until 2100-01-01T00:00Z"} {
				code, _, said := w.Offline().Run(strings.Fields(command + bound)...)
				require.Equal(t, exit.Conflict, code, "%s%s: %s", command, bound, said)
			}
		}
	})
}

func TestOvertakenBucketReadWithoutTombstones(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--compact", "--compact-dirty-ratio", "0", "--tombstone-age", "0")
		value := clitest.InputFile(t, strings.Repeat("x", 512<<10)+"\n")
		for key := range 64 { // more fragments than the read fetches ahead
			w.OK("append", "t", "--key", fmt.Sprint(key), value)
		}
		resume := make(chan struct{})
		r := startStalled(w.Offline(), []string{"read", "t"}, resume)
		w.OK("append", "t", "--key", "63", clitest.InputFile(t, "moved\n"))
		w.OK("gc", "run", "--wait")
		close(resume)
		require.Equal(t, exit.Done, <-r.code, "%s", &r.stderr)
		require.True(t, strings.HasSuffix(string(r.last), "moved\n"))
	})
}

func TestBucketAndNodeAgreeOnExpiredTombstones(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		bucket := w.Offline()
		w.OK("log", "create", "t", "--compact", "--tombstone-age", "0")
		starts := []string{"earliest", "1", "2", "3", "4", "5", "6", "7", "-1", "-3", "-9"}
		for _, line := range []string{`"a","data":1`, `"b","data":1`, `"c","data":1`, `"d","data":1`, `"d","tombstone":true`, `"e","data":1`} {
			w.OK("append", "t", "--format", "json", clitest.InputFile(t, `{"key":`+line+`}`))
			starts = append(starts, time.Now().Format(time.RFC3339Nano))
		}
		for range 2 {
			w.OK("gc", "run", "--wait")
		}
		w.Fails(exit.Conflict, "read", "t", "--from", "2", "--limit", "1")
		for _, from := range starts {
			for _, flags := range []string{"", "--limit 1", "--to 7", "--count", "--strict=false --limit 1"} {
				args := strings.Fields("read t --from " + from + " " + flags)
				wantCode, want, wantSaid := w.Run(args...)
				code, got, said := bucket.Run(args...)
				assert.Equal(t, wantCode, code, "%v: %s%s", args, wantSaid, said)
				assert.Equal(t, want, got, args)
				assert.Equal(t, strings.Contains(wantSaid, "missed deletions"), strings.Contains(said, "missed deletions"), args)
			}
		}
	})
}
