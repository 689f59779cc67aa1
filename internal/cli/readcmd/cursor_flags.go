package readcmd

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/connect"
)

const readCursorLong = `With --cursor, the read starts where that cursor stands, and moves it behind the entries
that were written to stdout. On Linux, entries in a pipe count only once they have left it,
and the command waits for that. A start is used only if the cursor does not exist yet. A newer
read of the cursor fences this one (exit code 4). After a crash, entries may come again.
With --where, the cursor also moves past the entries that do not match. At lost entries,
the read ends with exit code 7 and the cursor stays before them, unless --skip-lost is given.

With --exec, entries go to the stdin of a shell command instead, up to --batch at a time.
The cursor moves only after the command has succeeded. If it fails, wpd ends with exit
code 1. The command finds CURSOR_LOG, CURSOR_NAME, CURSOR_FROM (the first entry's LSN) and
CURSOR_TO (the LSN after the last) in its environment. An entry with a newline would
reach it as several lines, which gives a warning; --format json or length keeps entries apart.

`

// cursorFlags are the flags of wpd read that are about a cursor.
type cursorFlags struct{ cursorOptions }

func (c *cursorFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.Name, "cursor", "", "read from this cursor's position, and advance it")
	f.StringVar(&c.Exec, "exec", "", "with --cursor: pass entries to this shell command, and commit after it has succeeded")
	f.Uint64Var(&c.Batch, "batch", 1000, "with --exec: the most entries for one run of the command")
	f.BoolVar(&c.SkipLost, "skip-lost", false, "with --cursor: move the cursor past lost entries instead of stopping at them")
}

func (c *cursorFlags) check(cmd *cobra.Command) error {
	switch f := cmd.Flags(); {
	case f.Changed("cursor") && c.Name == "":
		return errors.New("--cursor is empty; want the name of a cursor")
	case f.Changed("exec") && (c.Exec == "" || c.Name == ""):
		return errors.New("--exec needs a command, and --cursor or wpd read --subscription")
	case f.Changed("batch") && (c.Batch == 0 || c.Exec == ""):
		return errors.New("--batch needs a number from 1, and --exec")
	case c.SkipLost && c.Name == "":
		return errors.New("--skip-lost needs --cursor; other reads always continue after lost entries")
	case c.Name != "" && connect.OfflineURL(cmd) != "":
		return errors.New("--cursor needs a server or --data-dir: a read from the bucket alone writes nothing")
	}
	return nil
}
