package entryformat

import (
	"errors"
	"strings"

	"github.com/wpd-io/wpd"
)

// Separator is a pflag.Value for the text between a key and its data.
type Separator string

func (*Separator) Type() string { return "string" }

func (f *Separator) String() string { return string(*f) }

func (f *Separator) Set(text string) error {
	if text == "" || strings.Contains(text, "\n") {
		return errors.New(`want a text without a newline, such as = or \t`)
	}
	*f = Separator(strings.ReplaceAll(text, `\t`, "\t"))
	return nil
}

// AppendKey adds what a line has before an entry's data.
func (f *Separator) AppendKey(dst []byte, e wpd.Entry) []byte {
	key, _ := e.Key()
	dst = append(dst, key...)
	if e.IsTombstone() {
		return dst
	}
	return append(dst, *f...)
}
