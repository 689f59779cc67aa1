package main

import (
	"bytes"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

const appendKeysLong = `A log with --compact keeps the last entry of each key. --key gives all entries one key.
With --key-separator, each line is a key, the separator and the data. In JSON, an entry
has "key" (or key_b64). A tombstone deletes its key: --key KEY --tombstone appends one and
reads no input, --tombstone alone takes a key from each line, and JSON has
{"key":"k","tombstone":true}.

`

// entryKeyFlags are the flags of wpd append that give entries keys.
type entryKeyFlags struct {
	key       string
	fixed     bool // --key is given
	separator separatorFlag
	tombstone bool
}

func (k *entryKeyFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&k.key, "key", "", "give every entry this key")
	f.Var(&k.separator, "key-separator", `split each line into key and data at the first occurrence of this text; \t is a tab`)
	f.BoolVar(&k.tombstone, "tombstone", false, "delete the key of --key, or else the key on each line")
}

func (k *entryKeyFlags) given() bool { return k.fixed || k.separator != "" || k.tombstone }

// needsNoInput reports whether the flags describe the only entry.
func (k *entryKeyFlags) needsNoInput() bool { return k.fixed && k.tombstone }

func (k *entryKeyFlags) check(cmd *cobra.Command, format string) error {
	switch k.fixed = cmd.Flags().Changed("key"); {
	case k.fixed && k.key == "":
		return errors.New(`--key is empty; if the empty key is meant, give "key":"" with --format json`)
	case k.separator != "" && (k.fixed || k.tombstone):
		return errors.New("--key-separator excludes --key and --tombstone")
	case k.given() && format == "json":
		return errors.New(`with --format json, each line has its own "key" and "tombstone"; leave out the flags for them`)
	case (k.separator != "" || k.tombstone) && format != "lines":
		return errors.New("--key-separator and --tombstone need --format lines")
	case k.needsNoInput() && cmd.Flags().NArg() > 1:
		return errors.New("--key with --tombstone reads no input; leave out FILE, or --key to delete the key on each line")
	}
	return nil
}

// skips reports whether a line is blank where each line must have a key. With --tombstone, a blank
// first line is an error instead, because an unset shell variable gives that.
func (k *entryKeyFlags) skips(line []byte, number uint64) bool {
	switch {
	case k.separator != "":
		return len(bytes.TrimSpace(line)) == 0 && !bytes.Contains(line, []byte(k.separator))
	case k.tombstone:
		return len(line) == 0 && number > 1
	}
	return false
}

// apply gives an entry of the input its key. The headers of the result do not share the input's bytes.
func (k *entryKeyFlags) apply(e wpd.Entry) (wpd.Entry, error) {
	switch {
	case k.needsNoInput():
		return wpd.Tombstone([]byte(k.key)), nil
	case k.fixed:
		return wpd.Keyed([]byte(k.key), e.Data, e.Headers...), nil
	case k.tombstone && len(e.Data) == 0:
		return e, malformed("it is empty; want the key to delete")
	case k.tombstone && bytes.HasSuffix(e.Data, []byte("\r")): // the key without it would stay
		return e, malformed("the key %s ends with a carriage return; remove that, or use --format json", excerpt(e.Data))
	case k.tombstone:
		return wpd.Tombstone(bytes.Clone(e.Data)), nil
	case k.separator == "":
		return e, nil
	}
	key, data, ok := bytes.Cut(e.Data, []byte(k.separator))
	if ok && len(key) == 0 { // as wpd read prints an entry without a key
		return e, exit.Advise(malformed("%s has an empty key", excerpt(e.Data)), "--format json tells an empty key from none")
	} else if !ok { // as wpd read prints a tombstone
		return e, exit.Advise(malformed("%s has no %q after a key; want a key, the separator and the data", excerpt(e.Data), string(k.separator)),
			"--format json also takes tombstones, empty keys and entries without a key")
	}
	return wpd.Keyed(bytes.Clone(key), data, e.Headers...), nil
}

// separatorFlag is a pflag.Value for the text between a key and its data.
type separatorFlag string

func (*separatorFlag) Type() string { return "string" }

func (f *separatorFlag) String() string { return string(*f) }

func (f *separatorFlag) Set(text string) error {
	if text == "" || strings.Contains(text, "\n") {
		return errors.New(`want a text without a newline, such as = or \t`)
	}
	*f = separatorFlag(strings.ReplaceAll(text, `\t`, "\t"))
	return nil
}

// appendKey adds what a line has before an entry's data.
func (f *separatorFlag) appendKey(dst []byte, e wpd.Entry) []byte {
	key, _ := e.Key()
	if dst = append(dst, key...); e.IsTombstone() {
		return dst
	}
	return append(dst, *f...)
}
