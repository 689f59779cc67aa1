package readcmd

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/wal/api"
)

const readPrefixLong = `With --prefix in place of LOG, the command reads every log whose name begins with that text,
including logs that are created later. Each log's entries come in order, and there is no order
between logs. A line begins with the log's name, its id and the LSN, each followed by a tab.
JSON has log and log_id. The formats length and raw have only the data. A follower gets a
journal log's new entries once they are uploaded. The read always needs the leader, and waits
at most 20s for open transactions. With --linearizable=false it ends before them.

--from is then earliest, tail, or a position, which the command prints on stderr when it ends.
With JSON, stdout has a line such as {"position":"…","caught_up":true} after each page of
entries. Store the two together: a read from the position returns exactly the later entries.
--where is applied by the command, so all entries travel, and --limit may then end inside a
page, whose entries come again.

If unread entries were trimmed, the read fails with exit code 3 and names a position after
them; --strict=false goes on. Unread entries of a deleted or expired log never stop it. Text
formats warn of both on stderr, and JSON has them in the position line.

`

const ownPosition = "a prefix has no cursors; use --subscription, or store the position that the command prints, and give it as --from"

// notWithPrefix has the flags that only the read of one log can honour, with what to do instead.
var notWithPrefix = []struct{ flag, why string }{
	{"backward", "there is no order between logs to reverse"},
	{"to", "each log has its own LSNs"},
	{"until", "the logs do not come in the order of time; --where can select entries by their time"},
	{"max-lag", "a read of a prefix catches up with what was acknowledged when it began, at any node"},
	{"cursor", ownPosition},
	{"exec", ownPosition},
	{"batch", ownPosition},
	{"skip-lost", "a read of a prefix always continues after lost entries"},
	{"at", "a read of a prefix needs a server or --data-dir, and cannot read a backup copy"},
}

// logOrPrefix checks the arguments of wpd read.
func logOrPrefix(cmd *cobra.Command, args []string) error {
	switch {
	case !cmd.Flags().Changed("prefix"):
		return cobra.ExactArgs(1)(cmd, args)
	case len(args) > 0:
		return fmt.Errorf("--prefix and the log %q exclude each other; give one of them", args[0])
	}
	return nil
}

// parsePrefix is parse for a read of a prefix. It also returns where the read starts.
func (c *readCommand) parsePrefix(cmd *cobra.Command) (s RunOptions, from string, err error) {
	for _, not := range notWithPrefix {
		if cmd.Flags().Changed(not.flag) {
			return s, "", fmt.Errorf("--%s does not work with --prefix: %s", not.flag, not.why)
		}
	}
	if connect.OfflineURL(cmd) != "" {
		return s, "", errors.New("--prefix needs a server or --data-dir: a direct read from the bucket takes one log")
	}
	if err := api.CheckPrefix(c.prefix); err != nil {
		return s, "", err
	}
	if from, err = syntax.ParsePrefixStart(c.from); err != nil {
		return s, "", fmt.Errorf("--from is %q; %w", c.from, err)
	}
	rest := *c
	rest.from = "earliest" // parse knows only the starts of a log
	s, err = rest.parse(cmd, time.Now())
	s.Name = c.prefix
	return s, from, err
}

func (c *readCommand) runPrefix(cmd *cobra.Command) error {
	s, from, err := c.parsePrefix(cmd)
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	ctx, client, done, err := connect.Client(cmd)
	if err != nil {
		return err
	}
	return readFromPrefix(ctx, client, done, from, &s)
}
