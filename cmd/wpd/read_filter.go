package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/filter"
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
	switch f := cmd.Flags(); {
	case f.Changed("where") && c.where == "":
		return nil, errors.New("--where is empty; want an expression, such as 'json.status >= 500'")
	case c.count && f.Changed("cursor"):
		return nil, errors.New("--count would move the cursor past entries that were not delivered; wpd cursor list shows a cursor's lag")
	case c.where == "" && !c.count:
		return nil, nil
	}
	f, err := filter.Compile(c.where)
	if wrong, ok := errors.AsType[*filter.Error](err); ok {
		return nil, fmt.Errorf("--where, line %d, column %d%s: %s", wrong.Line, wrong.Column, quoteFrom(c.where, wrong), wrong.Reason)
	}
	return f, err
}

// quoteFrom quotes the expression from an error's position on.
func quoteFrom(expression string, at *filter.Error) string {
	lines := strings.Split(expression, "\n")
	line := []rune(lines[min(at.Line, len(lines))-1])
	if at.Column > len(line) {
		return ""
	}
	return fmt.Sprintf(", at %.20q", string(line[at.Column-1:]))
}

// countJSON is what --count prints with -o json.
type countJSON struct {
	Matched      uint64 `json:"matched"`
	Scanned      uint64 `json:"scanned"`
	ScannedBytes uint64 `json:"scanned_bytes"`
	MissingField uint64 `json:"missing_field"`
	NotJSON      uint64 `json:"not_json"`
	Failed       uint64 `json:"failed"`
}

// printCount prints the result of --count.
func (o *readOutput) printCount() error {
	c := o.counts
	result := countJSON{c.Matched, c.Scanned, c.ScannedBytes, c.MissingField, c.NotJSON, c.Failed}
	return output.Result(o.cmd, result, func(w io.Writer, _ output.Ink) error {
		_, err := fmt.Fprintln(w, c.Matched)
		return err
	})
}

// unwarned returns the filter's warnings that were not printed yet.
func (o *readOutput) unwarned() []string {
	return slices.DeleteFunc(slices.Clone(o.warnings), func(w string) bool { return slices.Contains(o.warned, w) })
}

// warn prints each warning of the filter once, and reports whether it printed any.
func (o *readOutput) warn() bool {
	fresh := o.unwarned()
	for _, warning := range fresh {
		o.progress.Clear()
		fmt.Fprintln(o.cmd.ErrOrStderr(), "warning:", warning)
	}
	o.warned = append(o.warned, fresh...)
	return len(fresh) > 0
}

// summarize tells on stderr what the filter did. With --count, it speaks only of entries that
// the expression could not judge.
func (o *readOutput) summarize() {
	o.warn()
	c := o.counts
	var skipped []string
	for _, kind := range []struct {
		n    uint64
		what string
	}{{c.MissingField, "without a needed field"}, {c.NotJSON, "not JSON"}, {c.Failed, "with a value of the wrong type or range"}} {
		if kind.n > 0 {
			skipped = append(skipped, output.Count(kind.n)+" "+kind.what)
		}
	}
	if o.selection.where == "" || o.selection.count && len(skipped) == 0 {
		return
	}
	said := fmt.Sprintf("matched %s of %s", output.Count(c.Matched), o.noun(c.Scanned))
	if len(skipped) > 0 {
		said += "; skipped " + strings.Join(skipped, ", ")
	}
	o.progress.Clear()
	fmt.Fprintln(o.cmd.ErrOrStderr(), said)
}
