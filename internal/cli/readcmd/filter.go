package readcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/internal/cli/output"
)

// countJSON is what --count prints with -o json.
type countJSON struct {
	Matched      uint64 `json:"matched"`
	Scanned      uint64 `json:"scanned"`
	ScannedBytes uint64 `json:"scanned_bytes"`
	MissingField uint64 `json:"missing_field"`
	NotJSON      uint64 `json:"not_json"`
	Failed       uint64 `json:"failed"`
	Position     string `json:"position,omitempty"` // with --prefix
}

// printCount prints the result of --count.
func (o *readOutput) printCount() error {
	c := o.counts
	if o.streams.WantsObjects() {
		return o.streams.Object(countJSON{c.Matched, c.Scanned, c.ScannedBytes, c.MissingField, c.NotJSON, c.Failed, o.position})
	}
	_, err := fmt.Fprintln(o.streams.Out, c.Matched)
	return err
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
		fmt.Fprintln(o.streams.Err, "warning:", warning)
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
	if o.options.Where == "" || o.options.CountOnly && len(skipped) == 0 {
		return
	}
	said := fmt.Sprintf("matched %s of %s", output.Count(c.Matched), o.noun(c.Scanned))
	if len(skipped) > 0 {
		said += "; skipped " + strings.Join(skipped, ", ")
	}
	o.progress.Clear()
	fmt.Fprintln(o.streams.Err, said)
}
