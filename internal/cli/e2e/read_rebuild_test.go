package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestReadOfATableThatNeverExisted(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "t", "--compact")
		w.OK("append", "t", "--key-separator", "=", clitest.InputFile(t, "apple=3\npear=4\napple=5\n"))
		w.OK("gc", "run", "--wait")
		for _, from := range []*clitest.World{w, w.Offline()} {
			code, _, said := from.Run("read", "t", "--to", "3")
			require.Equal(t, exit.Conflict, code, said)
			require.Contains(t, said, "--strict=false")
			require.Equal(t, "4\n", from.OK("read", "t", "--to", "3", "--strict=false"))
			require.Equal(t, "4\n5\n", from.OK("read", "t"))
		}
	})
}

// deleteKey appends a tombstone and one more entry to the log t, and cleans until the tombstone has expired.
func deleteKey(w *clitest.World, key string) {
	w.OK("append", "t", "--key", key, "--tombstone")
	w.OK("append", "t", "--key", "after "+key, clitest.InputFile(w.T, "after\n"))
	for range 2 {
		w.OK("gc", "run", "--wait")
	}
}

func TestInterruptedRebuildsFinish(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--compact", "--compact-dirty-ratio", "0", "--tombstone-age", "0")
		w.OK("append", "t", "--key-separator", "=", clitest.InputFile(t, "a=1\nb=2\nc=3\nd=4\n"))
		deleteKey(w, "d")
		inSteps := func(cursor string) (all string) {
			for range 4 {
				all += w.OK("read", "t", "--cursor", cursor, "--limit", "1")
			}
			return all
		}
		require.Equal(t, "1\n2\n3\nafter\n", inSteps("new"))
		for _, from := range []*clitest.World{w, w.Offline()} {
			require.Equal(t, "2\n3\nafter\n", from.OK("read", "t", "--from", "2t7"))
			require.Equal(t, "2\n3\nafter\n", from.OK("topic", "read", "t", "--from", "0=1t7"))
			require.Equal(t, "2\n3\nafter\n", from.OK("topic", "read", "t", "--from", "1t7"))
		}

		w.OK("log", "trim", "t", "--before", "2", "--yes")
		w.OK("cursor", "set", "t", "new", "earliest")
		require.Equal(t, "2\n3\nafter\n", inSteps("new"), "after a trim")

		require.Equal(t, "2\n", w.OK("read", "t", "--cursor", "overtaken", "--limit", "1"))
		deleteKey(w, "b")
		w.Fails(exit.Conflict, "read", "t", "--cursor", "overtaken")
		w.Fails(exit.Conflict, "read", "t", "--from", "3t7")
	})
}

func TestReadersWithoutTheDeletedValueMissNothing(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--compact", "--compact-dirty-ratio", "0", "--tombstone-age", "0")
		w.OK("append", "t", "--key-separator", "=", clitest.InputFile(t, "a=1\nb=2\nc=3\n"))
		w.OK("append", "t", "--key", "c", "--tombstone")
		time.Sleep(time.Second)
		afterDeletion := time.Now().Format(time.RFC3339Nano)
		time.Sleep(time.Second)
		w.OK("append", "t", "--key", "d", clitest.InputFile(t, "4\n"))
		for range 2 {
			w.OK("gc", "run", "--wait")
		}
		w.OK("log", "trim", "t", "--before", "2", "--yes")
		w.OK("gc", "run", "--wait") // its checkpoint tells the bucket
		w.Fails(exit.Conflict, "read", "t", "--from", "3")

		for _, from := range []*clitest.World{w, w.Offline()} {
			for _, read := range [][]string{{"read", "t"}, {"topic", "read", "t"}} {
				for start, want := range map[string]string{"earliest": "2\n4\n", "-10": "2\n4\n", afterDeletion: "4\n"} {
					require.Equal(t, want, from.OK(append(read, "--from", start)...), "%s from %s", read, start)
				}
			}
			from.OK("export", "t", "--to", t.TempDir())
			from.OK("topic", "export", "t", "--to", t.TempDir())
		}
		w.OK("cursor", "set", "t", "since", afterDeletion)
		require.Equal(t, "4\n", w.OK("read", "t", "--cursor", "since"))
		require.Equal(t, 2, strings.Count(w.OK("read", "--prefix", "t"), "\n"))
	})
}

func TestSlowRebuildWithAHoldFinishes(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--compact", "--compact-dirty-ratio", "0", "--tombstone-age", "0")
		w.OK("append", "t", "--key-separator", "=", clitest.InputFile(t, "a=1\nb=2\nc=3\n"))
		deleteKey(w, "c")
		w.OK("cursor", "set", "t", "slow", "earliest", "--hold")
		require.Equal(t, "1\n", w.OK("read", "t", "--cursor", "slow", "--limit", "1"))
		deleteKey(w, "a")
		require.Equal(t, "b=2\nafter c=after\na\nafter a=after\n", w.OK("read", "t", "--cursor", "slow", "--key-separator", "="))
	})
}

func TestStoppedRebuildSaysHowToGoOn(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--compact", "--compact-dirty-ratio", "0", "--tombstone-age", "0")
		const keys = 64 // their values are more than the buffers of a stream hold
		value := clitest.InputFile(t, strings.Repeat("x", 256<<10)+"\n")
		for key := range keys {
			w.OK("append", "t", "--key", fmt.Sprint(key), value)
		}
		deleteKey(w, "0")
		resume := make(chan struct{})
		r := startStalled(w, []string{"read", "t", "--timeout", "1m"}, resume)
		time.Sleep(2 * time.Minute)
		close(resume)
		require.Equal(t, exit.Unknown, <-r.code, "%s", &r.stderr)
		from := regexp.MustCompile(`to go on: --from (\d+t\d+)`).FindStringSubmatch(r.stderr.String())
		require.NotNil(t, from, "%s", &r.stderr)
		require.Equal(t, keys, r.lines+strings.Count(w.OK("read", "t", "--from", from[1]), "\n"))
	})
}

func TestExportWaitsForOpenTransactions(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		w := newReadWorld(base)
		w.openATransaction()
		for _, command := range []string{"export t~0", "topic export t"} {
			for from, wait := range map[*clitest.World]time.Duration{w.World: 20 * time.Second, w.Offline(): 0} {
				args := append(strings.Fields(command), "--to", t.TempDir())
				began := time.Now()
				code, _, said := from.Run(args...)
				require.Equal(t, exit.Conflict, code, said)
				require.Contains(t, said, "an open transaction holds back the export")
				if wait > 0 {
					require.Contains(t, said, "t~0: x")
				}
				require.InDelta(t, wait, time.Since(began), float64(5*time.Second))
				from.OK(append(args, "--strict=false")...)
			}
		}
	})
}

func TestTrimmedMarkersAreNoGapInAnExport(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		w := newReadWorld(base)
		w.openATransaction()
		w.OK("transaction", "abort", "x")
		export := []string{"topic", "export", "t", "--to", t.TempDir()}
		w.OK(export...)
		w.OK("log", "trim", "t~0", "--before", "7", "--yes") // the aborted record and its marker come last
		require.Empty(t, w.Said(export...))
	})
}
