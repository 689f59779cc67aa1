// Package filter selects entries by a CEL expression. docs/use/query.md describes the expressions
// for users. Filter judges one entry, and Scan applies one to a log.
//
// Programs that only dial must not link this package: the node evaluates their expressions.
package filter

import (
	"fmt"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// StepWork is the Filter.Work after which a scan should report its position and check for
// cancellation. It is 16 MB of entries for a simple expression.
const StepWork = 2_000_000

// An entry costs entryCost units of work, and one for each bytesPerUnit of its data.
const (
	entryCost    = 4
	bytesPerUnit = 8
)

// Error says what is wrong with an expression, and where. It is an api.ErrInvalid.
type Error struct {
	Line, Column int // from 1; a column is a character
	Reason       string
}

func (e *Error) Error() string {
	return fmt.Sprintf("%v: filter at line %d, column %d: %s", api.ErrInvalid, e.Line, e.Column, e.Reason)
}

func (e *Error) Unwrap() error { return api.ErrInvalid }

// Filter is a compiled expression. Not safe for concurrent use.
type Filter struct {
	evaluator
	source    string // empty: every entry matches, and the evaluator is zero
	usesClock bool
	counts    api.FilterCounts
	work      uint64

	skipsChunks bool // also without an expression
}

// Compile compiles an expression. The empty one matches every entry. A wrong one gives an *Error.
func Compile(expression string) (*Filter, error) {
	if expression == "" {
		return &Filter{}, nil
	}
	return compileCEL(expression)
}

// Source returns what the filter was compiled from.
func (f *Filter) Source() string { return f.source }

// UsesClock reports whether the expression calls now(), so that its results must not be cached.
func (f *Filter) UsesClock() bool { return f.usesClock }

// Match reports whether an entry matches, and counts it. The only error is that the expression
// costs too much for this entry, which is then not counted. It is an api.ErrInvalid.
// The chunks of large values neither match nor count, unless the filter only lists stored entries.
func (f *Filter) Match(e api.Match) (bool, error) {
	f.work += entryCost + uint64(len(e.Data))/bytesPerUnit
	if (f.source != "" || f.skipsChunks) && largevalue.IsChunk(e.Headers) {
		return false, nil
	}
	matched := true
	if f.source != "" {
		var err error
		if matched, err = f.evaluate(e); err != nil {
			return false, err
		}
	}
	f.counts.Scanned++
	f.counts.ScannedBytes += uint64(len(e.Data))
	if matched {
		f.counts.Matched++
	}
	return matched, nil
}

// Counts says what became of the entries so far.
func (f *Filter) Counts() api.FilterCounts { return f.counts }

// Work grows with the processor time that Match has taken; see StepWork.
func (f *Filter) Work() uint64 { return f.work }
