package main

import (
	"bytes"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// entryKeys says how the entries of an input get keys. The zero value gives them none.
type entryKeys struct {
	key       string
	fixed     bool          // every entry gets that key
	separator separatorFlag // unless empty, a line is a key, this and the data
	tombstone bool          // delete the fixed key, or else the key on each line
}

// given reports whether the entries get keys.
func (k *entryKeys) given() bool { return k.fixed || k.separator != "" || k.tombstone }

// needsNoInput reports whether k describes the only entry.
func (k *entryKeys) needsNoInput() bool { return k.fixed && k.tombstone }

// skips reports whether a line is blank where each line must have a key. With --tombstone, a blank
// first line is an error instead, because an unset shell variable gives that.
func (k *entryKeys) skips(line []byte, number uint64) bool {
	switch {
	case k.separator != "":
		return len(bytes.TrimSpace(line)) == 0 && !bytes.Contains(line, []byte(k.separator))
	case k.tombstone:
		return len(line) == 0 && number > 1
	}
	return false
}

// apply gives an entry of the input its key. The headers of the result do not share the input's bytes.
func (k *entryKeys) apply(e wpd.Entry) (wpd.Entry, error) {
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
