package cmdline

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// rewritten is a flag whose text is rewritten before the flag's own type parses it.
type rewritten struct {
	pflag.Value
	rewrite func(string) (string, error)
}

func (v rewritten) Set(s string) error {
	s, err := v.rewrite(s)
	if err != nil {
		return err
	}
	return v.Value.Set(s)
}

// useCommonSyntax makes the flags of cmd and its subcommands read numbers, durations and
// switches as settings do. Left alone, package pflag takes 010 for eight, and knows neither
// 7d nor yes. It also lets --bucket take a directory. Doing it here means that no command can forget it.
func useCommonSyntax(cmd *cobra.Command) {
	adapt := func(f *pflag.Flag) {
		if f.Name == "bucket" && f.Value.Type() == "string" {
			f.Value = rewritten{f.Value, BucketURL}
		}
		if rewrite := rewriteFor(f.Value.Type()); rewrite != nil {
			f.Value = rewritten{f.Value, rewrite}
			if f.DefValue == "0s" {
				f.DefValue = "0" // which help leaves out, whatever the type
			}
		}
	}
	cmd.InitDefaultHelpFlag() // so that help shows it like the other switches
	cmd.Flags().VisitAll(adapt)
	cmd.PersistentFlags().VisitAll(adapt)
	for _, sub := range cmd.Commands() {
		useCommonSyntax(sub)
	}
}

// rewriteFor takes pflag's name of a type. It returns nil if that type needs no rewriting.
func rewriteFor(kind string) func(string) (string, error) {
	switch strings.TrimRight(kind, "0123456789") {
	case "int", "uint":
		return WholeNumber
	case "float":
		return plainNumber
	case "bool":
		return func(s string) (string, error) {
			b, err := ParseBool(s)
			return strconv.FormatBool(b), err
		}
	case "duration":
		return func(s string) (string, error) {
			d, err := ParseDuration(s)
			return d.String(), err
		}
	}
	return nil
}

// Word returns the one of words that s is, ignoring case, or else s.
func Word(words []string, s string) string {
	for _, word := range words {
		if strings.EqualFold(word, strings.TrimSpace(s)) {
			return word
		}
	}
	return s
}
