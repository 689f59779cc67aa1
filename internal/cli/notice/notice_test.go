package notice

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestAnOutageIsToldOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const line = "wpd topic read: no leader; trying on\n"
		var stderr strings.Builder
		outage := Outage{Streams: output.Streams{Err: &stderr, Command: "wpd topic read"}}
		for range 3 {
			time.Sleep(30 * time.Second)
			outage.Unavailable(errors.New("no leader"))
		}
		require.Equal(t, line, stderr.String())

		time.Sleep(31 * time.Second)
		outage.Unavailable(errors.New("no leader"))
		require.Equal(t, line+line, stderr.String())
	})
}

func TestNeededKeysAreListedByLogUpToALimit(t *testing.T) {
	linesFor := func(users map[string][]string) []string {
		var out strings.Builder
		NeededKeys(&out, users)
		return strings.FieldsFunc(out.String(), func(r rune) bool { return r == '\n' })
	}
	require.Empty(t, linesFor(nil))

	users := map[string][]string{"k1": {"b"}, "k2": {"a", "fork", "other fork"}}
	require.Equal(t, []string{"needs key k2, for log a and 2 more", "needs key k1, for log b"}, linesFor(users)[:2])

	for len(users) < neededKeysShown {
		users[fmt.Sprint("more", len(users))] = []string{"c"}
	}
	require.Contains(t, linesFor(users)[neededKeysShown], "only in the key store")
	users["last"] = []string{"z"}
	require.Equal(t, "… and 1 more key; -o json lists all", linesFor(users)[neededKeysShown])
}

func TestOnlyATransactionBeforeTheTailGetsANote(t *testing.T) {
	var stderr strings.Builder
	OpenTransaction(&stderr, "orders", 9, 9)
	require.Empty(t, stderr.String())
	OpenTransaction(&stderr, "orders", 8, 9)
	require.Equal(t, "note: reads end at LSN 8, before an open transaction; the log's tail is 9; see wpd transaction list --log orders\n", stderr.String())
}

func TestSpaceKeptKeepsANameFromBeingAFlag(t *testing.T) {
	require.Contains(t, SpaceKept("orders", "for 1 day"), ": wpd trash purge orders")
	require.Contains(t, SpaceKept("-orders", "for 1 day"), ": wpd trash purge -- -orders")
}

func TestWrongPricesAreRefusedBeforeTheCommandRuns(t *testing.T) {
	check := func(value string) error {
		cmd := &cobra.Command{}
		AddPricesFlag(cmd, new([]string))
		require.NoError(t, cmd.ParseFlags([]string{"--prices", value}))
		return cmd.PreRunE(cmd, nil)
	}
	require.NoError(t, check("s3"))
	code, _ := exit.Classify(check("cheap"))
	require.Equal(t, exit.Usage, code)
}
