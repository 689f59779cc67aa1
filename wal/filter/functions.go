//go:build !wpd_no_filter

package filter

import (
	"time"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
)

// The functions that standard CEL lacks. CEL's string extension has lowerAscii too, but comes
// with functions whose results can be far larger than their operands, which the meter assumes not.

const nowFunction = "now"

// now is read for each entry, so that it advances during a following read.
func now(...ref.Val) ref.Val { return types.Timestamp{Time: time.Now().UTC()} }

// lowerASCII works on bytes, because an entry's text need not be UTF-8.
func lowerASCII(v ref.Val) ref.Val {
	s, ok := v.(types.String)
	if !ok {
		return types.MaybeNoSuchOverloadErr(v)
	}
	lower := []byte(s)
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] = c + 'a' - 'A'
		}
	}
	return types.String(view(lower))
}
