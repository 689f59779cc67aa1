package figures

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// Sums are the figures of a run, by name. What is not in it, no test has recorded.
type Sums map[string]int

// Sum adds up the records of a run. A record of a figure that there is not is an
// error, as is a line that is none.
func Sum(r io.Reader) (Sums, error) {
	known := map[string]bool{ChaosDeletions.Name: true}
	for _, f := range All() {
		known[f.Name] = true
	}
	sums := make(Sums)
	lines := bufio.NewScanner(r)
	for n := 1; lines.Scan(); n++ {
		var rec record
		if err := json.Unmarshal(lines.Bytes(), &rec); err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		if !known[rec.Figure] {
			return nil, fmt.Errorf("line %d: there is no figure %q", n, rec.Figure)
		}
		sums[rec.Figure] += rec.Value
	}
	return sums, lines.Err()
}

// Err says which figures were missed; nil: none.
func (s Sums) Err() error {
	var errs []error
	for _, f := range All() {
		switch value, ok := s[f.Name]; {
		case !ok:
			errs = append(errs, fmt.Errorf("%s: not recorded; see %s", f.Name, f.Test))
		case !f.Met(value):
			errs = append(errs, fmt.Errorf("%s: %d, want %s", f.Name, value, f.demand()))
		}
	}
	return errors.Join(errs...)
}

// Table is the figures in Markdown.
func (s Sums) Table() string {
	var b strings.Builder
	b.WriteString("| figure | demanded | found | by |\n|---|---|---|---|\n")
	for _, f := range All() {
		found := "not recorded"
		if value, ok := s[f.Name]; ok {
			found = grouped(value)
		}
		pkg, test, _ := strings.Cut(f.Test, " ")
		fmt.Fprintf(&b, "| %s | %s | %s | `%s: %s` |\n", f.Name, f.demand(), found, strings.TrimPrefix(pkg, "./"), test)
	}
	return b.String()
}

func (f Figure) demand() string {
	switch {
	case f.Zero:
		return "0"
	case f.Max == f.Min:
		return grouped(f.Min)
	}
	return "≥ " + grouped(f.Min)
}

// grouped writes a number with a comma between thousands.
func grouped(n int) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
