package main

import (
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/node"
)

type trashItem struct {
	ID               int
	Name, Reason, By string
	Time, Expires    time.Time
}

// trashItems returns what wpd trash list prints: one object for each line.
func trashItems(w *clitest.World, prefix ...string) (items []trashItem) {
	for line := range strings.Lines(w.OK(append([]string{"trash", "list", "-o", "json"}, prefix...)...)) {
		var item trashItem
		require.NoError(w.T, json.Unmarshal([]byte(line), &item))
		items = append(items, item)
	}
	return items
}

// trashed returns the names in the trash, the oldest first.
func trashed(w *clitest.World, prefix ...string) (names []string) {
	for _, item := range trashItems(w, prefix...) {
		names = append(names, item.Name)
	}
	return names
}

func createAndDelete(w *clitest.World, names ...string) {
	for _, name := range names {
		w.OK("log", "create", name)
		w.OK("log", "delete", name, "--yes")
	}
}

func TestTrashRestoresTheChosenState(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "a", "--retention-age", "180d")
		w.AppendNumbers("a", 1, 3)
		w.OK("log", "set", "a", "--retention-age", "6m")
		w.AppendNumbers("a", 4, 2)
		w.OK("log", "delete", "a", "--yes")
		require.Regexp(t, `(?m) a +1 +retention .* 180 days\n.* a +1 +deleted .* 6 minutes$`, w.OK("trash", "list"))
		require.Contains(t, w.Fails(exit.NotFound, "read", "a"), "try: wpd trash restore a brings back")
		require.NotContains(t, w.Fails(exit.NotFound, "read", "ab"), "trash")

		said := w.Said("trash", "restore", "a")
		require.Contains(t, said, "warning: This is the newest of 2 states")
		require.Contains(t, said, "next LSN 6")
		w.RequireNumbers("a", 5)

		// The advice must lead to the same item, although following it adds a newer one.
		advice := w.Fails(exit.Conflict, "trash", "restore", "a")
		command := regexp.MustCompile(`and then: wpd (trash restore a --id \d+)`).FindStringSubmatch(advice)
		require.NotNil(t, command, advice)
		w.OK("log", "delete", "a", "--yes")
		w.OK(strings.Fields(command[1])...)
		w.RequireNumbers("a", 5)
		require.Regexp(t, `(?m)^retention age +180d$`, w.OK("log", "show", "a"))
	})
}

func TestTrashNames(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "eu..clicks", "--partitions", "2")
		w.OK("topic", "delete", "eu..clicks", "--yes")
		for _, args := range []string{"topic show eu..clicks", "topic read eu..clicks", "topic append eu..clicks", "append eu/clicks~1"} {
			require.Contains(t, w.Fails(exit.NotFound, strings.Fields(args)...), "try: wpd trash restore eu/clicks brings back", args)
		}
		require.Contains(t, w.Fails(exit.NotFound, "trash", "restore", "eu/clicks~1"), "try: wpd trash list eu/clicks")
		require.Contains(t, w.Fails(exit.NotFound, "trash", "restore", "eu/click"), "try: a backup may still have it")

		createAndDelete(w, "eu..clicks", "eu-west") // a log with the dots in its name
		require.Equal(t, []string{"eu/clicks", "eu..clicks"}, trashed(w, "eu.."))
		_, completed, _ := w.At().Run("__complete", "trash", "restore", w.Flags[0], w.Flags[1], "eu-")
		require.Equal(t, "eu-west\n:4\n", completed)
		require.Contains(t, w.Fails(exit.Usage, "trash", "purge", "eu..clicks", "--yes"), "ambiguous")
		items := trashItems(w)
		w.OK("trash", "purge", "eu..clicks", "--yes", "--id", strconv.Itoa(items[1].ID))

		restored := clitest.ObjectOf[map[string]any](w, "trash", "restore", "eu..clicks", "--as", "us..clicks")
		require.Equal(t, "us/clicks", restored["name"])
		require.Len(t, restored["tail_lsns"], 2)

		for _, args := range [][]string{
			{"restore", "eu-west", "--as", ""}, {"restore", "eu-west", "--id", "0"}, {"purge", "eu-west", "--id", "0", "--yes"},
			{"purge", "--yes"}, {"purge", "eu-west", "--all", "--yes"}, {"purge", "--all", "--id", "1", "--yes"},
			{"window", "24"}, {"window", "366d"}, {"window", "1ms", "--dry-run"}, {"window", "", "--yes"},
		} {
			w.Fails(exit.Usage, append([]string{"trash"}, args...)...)
		}
		w.Fails(exit.NotFound, "trash", "purge", "", "--yes")
		require.Equal(t, []string{"eu-west"}, trashed(w))
	})
}

func TestTrashWindow(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		require.Equal(t, "the trash keeps an item for 1 day\n", w.OK("trash", "window"))
		createAndDelete(w, "a")
		require.Contains(t, w.Said("trash", "window", "60m"), "from 1 day to 1 hour")
		item := trashItems(w)[0]
		require.Equal(t, time.Hour, item.Expires.Sub(item.Time))
		time.Sleep(time.Second)
		require.Contains(t, w.OK("trash", "window", "1s", "--dry-run"), "removes 1 item")

		require.Contains(t, w.OK("trash", "window", "off", "--dry-run", "--yes"), "removes 1 item for ever")
		require.Contains(t, w.Fails(exit.Usage, "trash", "window", "0"), "add --yes")
		require.Equal(t, `{"window_seconds":3600}`+"\n", w.OK("trash", "window", "-o", "json"))
		w.OK("trash", "window", "off", "--yes")
		require.Contains(t, w.Said("trash", "list"), "the trash is off")
		w.OK("log", "create", "a")
		require.NotContains(t, w.Fails(exit.Conflict, "trash", "restore", "a"), "to the trash", "a deletion would be final")
		require.Regexp(t, `(?m)^trash +is off`, w.OK("status"))
	})
}

func TestTrashIsOnAfterTheMigration(t *testing.T) {
	t.Parallel()
	data := compat.ReleasedData(t)
	w := &clitest.World{T: t, Flags: []string{"--bucket", data.Bucket, "--data-dir", data.DataDir}}
	createAndDelete(w, "mistake")
	require.Equal(t, []string{"mistake"}, trashed(w))
}

func TestTrashPurgesWhatATokenMay(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		rootFile := clitest.InputFile(t, "0123456789abcdef")
		root := base.Serve(node.Config{Bucket: "mem://", Auth: node.AuthConfig{RootTokenFile: rootFile}})
		root.Flags = append(root.Flags, "--token-file", rootFile)
		secret := root.OK("token", "create", "team", "--allow", "create,delete:team/*", "--allow", "read:shared")
		team := base.At("--addr", root.Node.Addr().String(), "--token-file", clitest.InputFile(t, secret))
		createAndDelete(root, "secret", "shared", "team/a", "team/a")
		require.Equal(t, []string{"shared", "team/a", "team/a"}, trashed(team))

		for _, args := range []string{"purge shared --dry-run", "restore shared", "restore team/a", "restore secret --as team/b", "window 2d"} {
			team.Fails(exit.NotAllowed, strings.Fields("trash "+args)...)
		}
		type purged struct {
			Purged     []trashItem
			NotAllowed int `json:"not_allowed"`
		}
		plan := clitest.ObjectOf[purged](team, "trash", "purge", "--all", "--dry-run", "--yes")
		require.Len(t, plan.Purged, 2)
		require.Equal(t, 1, plan.NotAllowed)
		require.Contains(t, team.Fails(exit.Usage, "trash", "purge", "--all"), "add --yes")
		require.Equal(t, plan, clitest.ObjectOf[purged](team, "trash", "purge", "--all", "--yes"))
		require.Equal(t, []string{"secret", "shared"}, trashed(root))

		emptied, err := root.Node.Client().EmptyTrash(t.Context())
		require.NoError(t, err)
		require.Equal(t, 2, emptied)
		require.Contains(t, root.Said("trash", "purge", "--all"), "purged 0 items")
	})
}
