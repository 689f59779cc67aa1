//go:build wpd_no_filter

package filter

import (
	"fmt"

	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/wal/api"
)

// Without CEL only the empty expression compiles. Reads that count, or begin at a time, need no other.

var errNoCEL = fmt.Errorf("%w: %w", api.ErrInvalid, release.NoFilter.Refuse("filtering by an expression"))

type evaluator struct{}

func compileCEL(string) (*Filter, error) { return nil, errNoCEL }

func (evaluator) evaluate(api.Match) (bool, error) { return false, errNoCEL }

// Release has nothing to release.
func (evaluator) Release() {}

// Warnings has none.
func (evaluator) Warnings() []string { return nil }
