package appendcmd

import (
	"bytes"
	"errors"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// keySource says how the entries of an input get keys. The zero value gives them none.
type keySource struct {
	Key       string
	Fixed     bool                  // every entry gets that key
	Separator entryformat.Separator // unless empty, a line is a key, this and the data
	Tombstone bool                  // delete the fixed key, or else the key on each line
}

// Given reports whether the entries get keys.
func (k *keySource) Given() bool { return k.Fixed || k.Separator != "" || k.Tombstone }

// NeedsNoInput reports whether k describes the only entry.
func (k *keySource) NeedsNoInput() bool { return k.Fixed && k.Tombstone }

// skips reports whether a line is blank where each line must have a key. With --tombstone, a blank
// first line is an error instead, because an unset shell variable gives that.
func (k *keySource) skips(line []byte, number uint64) bool {
	switch {
	case k.Separator != "":
		return len(bytes.TrimSpace(line)) == 0 && !bytes.Contains(line, []byte(k.Separator))
	case k.Tombstone:
		return len(line) == 0 && number > 1
	}
	return false
}

// apply gives an entry of the input its key. The headers of the result do not share the input's bytes.
func (k *keySource) apply(e wpd.Entry) (wpd.Entry, error) {
	switch {
	case k.NeedsNoInput():
		return wpd.Tombstone([]byte(k.Key)), nil
	case k.Fixed:
		return wpd.Keyed([]byte(k.Key), e.Data, e.Headers...), nil
	case k.Tombstone && len(e.Data) == 0:
		return e, malformed("it is empty; want the key to delete")
	case k.Tombstone && bytes.HasSuffix(e.Data, []byte("\r")): // the key without it would stay
		return e, malformed("the key %s ends with a carriage return; remove that, or use --format json", excerpt(e.Data))
	case k.Tombstone:
		return wpd.Tombstone(bytes.Clone(e.Data)), nil
	case k.Separator == "":
		return e, nil
	}
	key, data, ok := bytes.Cut(e.Data, []byte(k.Separator))
	if ok && len(key) == 0 { // as wpd read prints an entry without a key
		return e, exit.Advise(malformed("%s has an empty key", excerpt(e.Data)), "--format json tells an empty key from none")
	} else if !ok { // as wpd read prints a tombstone
		return e, exit.Advise(malformed("%s has no %q after a key; want a key, the separator and the data", excerpt(e.Data), string(k.Separator)),
			"--format json also takes tombstones, empty keys and entries without a key")
	}
	return wpd.Keyed(bytes.Clone(key), data, e.Headers...), nil
}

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
