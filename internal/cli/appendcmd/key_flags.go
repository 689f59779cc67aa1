package appendcmd

import (
	"errors"

	"github.com/spf13/cobra"
)

const appendKeysLong = `A log with --compact keeps the last entry of each key. --key gives all entries one key.
With --key-separator, each line is a key, the separator and the data. In JSON, an entry
has "key" (or key_b64). A tombstone deletes its key: --key KEY --tombstone appends one and
reads no input, --tombstone alone takes a key from each line, and JSON has
{"key":"k","tombstone":true}.

`

// entryKeyFlags are the flags that give entries keys.
type entryKeyFlags struct{ keySource }

func (k *entryKeyFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&k.Key, "key", "", "give every entry this key")
	f.Var(&k.Separator, "key-separator", `split each line into key and data at the first occurrence of this text; \t is a tab`)
	f.BoolVar(&k.Tombstone, "tombstone", false, "delete the key of --key, or else the key on each line")
}

func (k *entryKeyFlags) check(cmd *cobra.Command, format string) error {
	k.Fixed = cmd.Flags().Changed("key")
	switch {
	case k.Fixed && k.Key == "":
		return errors.New(`--key is empty; if the empty key is meant, give "key":"" with --format json`)
	case k.Separator != "" && (k.Fixed || k.Tombstone):
		return errors.New("--key-separator excludes --key and --tombstone")
	case k.Given() && format == "json":
		return errors.New(`with --format json, each line has its own "key" and "tombstone"; leave out the flags for them`)
	case (k.Separator != "" || k.Tombstone) && format != "lines":
		return errors.New("--key-separator and --tombstone need --format lines")
	case k.NeedsNoInput() && cmd.Flags().NArg() > 1:
		return errors.New("--key with --tombstone reads no input; leave out FILE, or --key to delete the key on each line")
	}
	return nil
}
