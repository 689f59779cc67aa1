package readrun

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestStrictReadsOfTheCleanedPart(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	bucket := &clitest.World{T: t, Flags: []string{"--bucket", w.Bucket}}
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
		got, _, said := from.Run(strings.Fields(command + " --strict")...)
		require.Equal(t, code, got, "%s %v: %s", command, from.Flags, said)
	}
	for since, code := range map[string]int{after[0]: exit.Conflict, after[1]: exit.Conflict, after[3]: exit.Done, "2001-01-01T00:00Z": exit.Done} {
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
}

func TestOvertakenBucketReadWithoutTombstones(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	w.OK("topic", "create", "t", "--compact", "--compact-dirty-ratio", "0", "--tombstone-age", "0")
	value := clitest.InputFile(t, strings.Repeat("x", 512<<10)+"\n")
	for key := range 64 { // more fragments than the read fetches ahead
		w.OK("append", "t", "--key", fmt.Sprint(key), value)
	}
	resume := make(chan struct{})
	r := startStalled(t, []string{"read", "t", "--strict", "--bucket", w.Bucket}, resume)
	w.OK("append", "t", "--key", "63", clitest.InputFile(t, "moved\n"))
	w.OK("gc", "run", "--wait")
	close(resume)
	require.Equal(t, exit.Done, <-r.code, "%s", &r.stderr)
	require.True(t, strings.HasSuffix(string(r.last), "moved\n"))
}
