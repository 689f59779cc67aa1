package lookup

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// trashWait bounds the look into the trash. The command has failed already, and only its advice depends on it.
const trashWait = 2 * time.Second

// trashLister is a *wpd.Client or a *client.Admin.
type trashLister interface {
	Trash(ctx context.Context, prefix string) iter.Seq2[wpd.TrashItem, error]
}

// AdviseMissing adds try to the error of a log or topic that was not found. If the trash has
// that name, the advice first says how to restore it.
func AdviseMissing(ctx context.Context, c trashLister, missing error, name, try string) error {
	ctx, cancel := context.WithTimeout(ctx, trashWait)
	defer cancel()
	topic, _ := fsm.SplitPartition(name)
	var newest wpd.TrashItem
	for item, err := range c.Trash(ctx, topic) {
		if err == nil && item.Name == topic && item.Reason == wpd.TrashDeleted {
			newest = item
		}
	}
	if newest.ID != 0 {
		try = fmt.Sprintf("%s brings back what was deleted at %s; %s", RestoreCommand(topic), output.Moment(newest.Time), try)
	}
	return exit.Advise(missing, try)
}

// RestoreCommand returns the command line that restores a name from the trash.
func RestoreCommand(name string, flags ...string) string {
	args := slices.Concat([]string{name}, flags)
	if strings.HasPrefix(name, "-") { // it must not be read as a flag
		args = slices.Concat(flags, []string{"--", name})
	}
	return "wpd trash restore " + output.ShellWords(args...)
}
