package readcmd

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/wal/filter"
)

const readFilterLong = `--where keeps the entries for which a CEL expression is true. It can use lsn, time, size,
headers, key (a string, or null), tombstone, Kafka's offset and timestamp, text (the entry
as a string) and json (the entry as JSON). The server filters, so that
only matches travel. An entry that lacks a field or is not JSON does not match, and a
summary on stderr counts those. A field that no entry has, and a number that is compared
with a string, give a warning. --limit counts matches; a start N entries before the tail
counts all entries. --count prints the number of matches instead of the entries, when the
read ends or a follower is interrupted.

`

// filterFlags are the flags of wpd read and wpd tail that are about a filter.
type filterFlags struct {
	where string
	count bool
}

func (c *filterFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.where, "where", "", `only entries for which this CEL expression is true, such as 'json.status >= 500'`)
	f.BoolVar(&c.count, "count", false, "print the number of entries that match, instead of the entries")
}

// compile returns nil if the read has no filter. It refuses a wrong expression without a server.
func (c *filterFlags) compile(cmd *cobra.Command) (*filter.Filter, error) {
	if err := cmdline.CheckWhere(cmd, c.where); err != nil {
		return nil, err
	}
	switch {
	case c.count && cmd.Flags().Changed("cursor"):
		return nil, errors.New("--count would move the cursor past entries that were not delivered; wpd cursor list shows a cursor's lag")
	case c.where == "" && !c.count:
		return nil, nil
	}
	return cmdline.CompileWhere(c.where)
}
