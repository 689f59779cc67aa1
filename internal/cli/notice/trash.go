package notice

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// TrashText continues "the trash" with how long it keeps an item, or with how to turn it on.
func TrashText(window time.Duration) string {
	if window == 0 {
		return "is off, so a deletion is final; to turn it on: wpd trash window 24h"
	}
	return "keeps an item for " + output.DurationInWords(window)
}

// SpaceKept says that a log or topic frees no space while it has an item in the trash. when is "for 1 day" or "until TIME".
func SpaceKept(name, when string) string {
	purge := "wpd trash purge " + name
	if strings.HasPrefix(name, "-") { // it must not be read as a flag
		purge = "wpd trash purge -- " + name
	}
	return fmt.Sprintf("%s, the trash also keeps what retention and cleaning remove from %s, so they free no space; to end that sooner: %s", when, name, purge)
}

// TrashKeepsSpace prints SpaceKept for each name under which the trash has an earlier state of a log: its own,
// or its topic's. It is only a hint, so it says nothing if the node cannot tell.
func TrashKeepsSpace(ctx context.Context, stderr io.Writer, c *wpd.Client, info wpd.LogInfo) {
	ctx, cancel := context.WithTimeout(ctx, cmdline.WriterPatience)
	defer cancel()
	topic, _ := fsm.SplitPartition(info.Name)
	expires := make(map[string]time.Time)
	for item, err := range c.KnownTrash(ctx, topic) {
		named := item.Name == topic || item.Name == info.Name
		// Items and logs take their ids from one series, so a lower id is that of an earlier log's item.
		if err == nil && named && item.ID > uint64(info.ID) && item.Reason != wpd.TrashDeleted {
			expires[item.Name] = item.Expires // the newest comes last
		}
	}
	for _, name := range slices.Sorted(maps.Keys(expires)) {
		fmt.Fprintln(stderr, "space:", SpaceKept(name, "until "+output.Moment(expires[name])))
	}
}
