package cmdline

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagWants is what flags take whose values package pflag reads, by its names of their types.
var flagWants = map[string]string{
	"bool": "true or false", "duration": "a duration such as 30s, 12h or 7d", "float64": "a number",
	"int": "a whole number", "uint": "a whole number, 0 or more", "uint64": "a whole number, 0 or more",
	"int64": "a whole number", "uint32": "a whole number, 0 to 4294967295",
}

// FlagError says what a flag takes that has a wrong value, and which flag an unknown one was
// probably meant to be.
func FlagError(cmd *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if name := nearestFlag(cmd, unknown.GetSpecifiedName()); name != "" {
			return fmt.Errorf("%w; did you mean --%s?", err, name)
		}
	}
	if wrong, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		if want := flagWants[wrong.GetFlag().Value.Type()]; want != "" {
			return fmt.Errorf("--%s is %q; want %s", wrong.GetFlag().Name, wrong.GetValue(), want)
		}
	}
	return err
}

// nearestFlag is the flag of a command that a name was probably meant to be, or "".
func nearestFlag(cmd *cobra.Command, name string) string {
	var all []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			all = append(all, f.Name)
		}
	})
	return NearestWord(all, name)
}

// KnownCommand is for a command that only holds others.
func KnownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var all []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			all = append(all, c.Name())
		}
	}
	err := fmt.Errorf("unknown command %q for %q", args[0], cmd.CommandPath())
	if name := NearestWord(all, args[0]); name != "" {
		return fmt.Errorf("%w; did you mean %s?", err, name)
	}
	return err
}

// NearestWord is the one of all that a word was probably meant to be, or "". The word may
// have several spellings; the first one's length counts.
func NearestWord(all []string, spellings ...string) (nearest string) {
	best := 2 + len(spellings[0])/4 // more mistakes make another word
	for _, x := range all {
		for _, word := range spellings {
			if d := distance(word, x); d < best {
				nearest, best = x, d
			}
		}
	}
	return nearest
}

// distance is how many letters must be added, left out, replaced or swapped
// with the next to make one word of another.
func distance(a, b string) int {
	before, last, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := range len(a) {
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			row[j+1] = min(last[j]+cost, last[j+1]+1, row[j]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], before[j-1]+1)
			}
		}
		before, last, row = last, row, before
	}
	return last[len(b)]
}
