package lookup

import (
	"context"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// readCommand returns a command with the flags of wpd read that matter here, and its stderr.
func readCommand(t *testing.T, flags string) (*cobra.Command, *strings.Builder) {
	cmd, stderr := &cobra.Command{Use: "read"}, &strings.Builder{}
	cmd.SetErr(stderr)
	cmd.Flags().Bool("strict", true, "")
	cmd.Flags().Bool("follow", false, "")
	require.NoError(t, cmd.ParseFlags(strings.Fields(flags)))
	return cmd, stderr
}

func TestATopicHasKafkasNameOrItsLogs(t *testing.T) {
	cmd := &cobra.Command{}
	for name, log := range map[string]string{"clicks": "clicks", "shop.v1": "shop.v1", "shop..orders": "shop/orders", "shop/orders": "shop/orders"} {
		require.NoError(t, CheckTopicName(cmd, name))
		require.Equal(t, log, LogName(name))
	}
	require.ErrorContains(t, CheckTopicName(cmd, "clicks~1"), "names a partition; its topic is clicks")
	for _, name := range []string{"", "two words", "$groups/00"} {
		code, _ := exit.Classify(CheckTopicName(cmd, name))
		require.Equal(t, exit.Usage, code, name)
	}
}

func TestPartitionsAreNumberedFromZero(t *testing.T) {
	require.NoError(t, CheckPartitionsOf("clicks", 3, 0, 2))
	require.EqualError(t, CheckPartitionsOf("clicks", 3, 0, 3), "topic clicks has no partition 3; it has 3 partitions, numbered from 0")
	require.Error(t, CheckPartitionsOf("clicks", 3, -1))
}

func TestOnlyAStrictReadThatEndsRefusesAnUnfinishedRestore(t *testing.T) {
	cmd, _ := readCommand(t, "")
	code, try := exit.Classify(checkImport(cmd, "clicks~1", "restore"))
	require.Equal(t, exit.Conflict, code)
	require.Contains(t, try, "wpd log promote clicks;")

	for _, flags := range []string{"--strict=false", "--follow"} {
		cmd, stderr := readCommand(t, flags)
		require.NoError(t, checkImport(cmd, "clicks~1", "restore"), flags)
		require.Contains(t, stderr.String(), "warning: clicks~1 may be incomplete")
	}
}

func TestAGrownTopicIsNotReadAsOneLog(t *testing.T) {
	cmd, _ := readCommand(t, "")
	code, try := exit.Classify(refuseGrownTopic(cmd, "clicks"))
	require.Equal(t, exit.Usage, code)
	require.Contains(t, try, "clicks~0, clicks~1")
	require.Error(t, refuseGrownTopic(&cobra.Command{}, "clicks"), "a command without --strict")

	cmd, stderr := readCommand(t, "--strict=false")
	require.NoError(t, refuseGrownTopic(cmd, "clicks"))
	require.Contains(t, stderr.String(), "covers only one")
}

// trash lists its items, oldest first.
type trash []wpd.TrashItem

func (items trash) Trash(_ context.Context, prefix string) iter.Seq2[wpd.TrashItem, error] {
	return func(yield func(wpd.TrashItem, error) bool) {
		for _, item := range items {
			if strings.HasPrefix(item.Name, prefix) && !yield(item, nil) {
				return
			}
		}
	}
}

func TestAMissingLogIsLookedForInTheTrash(t *testing.T) {
	newest := time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)
	items := trash{
		{ID: 1, Name: "clicks", Reason: wpd.TrashDeleted, Time: newest.Add(-time.Hour)},
		{ID: 2, Name: "clicks", Reason: wpd.TrashDeleted, Time: newest},
		{ID: 3, Name: "orders", Reason: wpd.TrashTrimmed},
		{ID: 4, Name: "orders/old", Reason: wpd.TrashDeleted},
	}
	for name, want := range map[string]string{
		"clicks~1": "wpd trash restore clicks brings back what was deleted at " + output.Moment(newest) + "; look again",
		"orders":   "look again",
	} {
		err := AdviseMissing(t.Context(), items, wpd.ErrNotFound, name, "look again")
		require.ErrorIs(t, err, wpd.ErrNotFound)
		_, try := exit.Classify(err)
		require.Equal(t, want, try)
	}
}

func TestRestoreCommandKeepsANameFromBeingAFlag(t *testing.T) {
	require.Equal(t, "wpd trash restore orders --id 7", RestoreCommand("orders", "--id", "7"))
	require.Equal(t, "wpd trash restore --id 7 -- -orders", RestoreCommand("-orders", "--id", "7"))
}
