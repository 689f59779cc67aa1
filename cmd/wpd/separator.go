package main

import (
	"errors"
	"strings"

	"github.com/wpd-io/wpd"
)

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
