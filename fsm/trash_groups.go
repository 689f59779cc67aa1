package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// These bound what an item stores; see limits.go for what it takes to change them.
const (
	groupPatternsMax     = 256
	groupPatternBytesMax = 256
)

// GroupPatterns selects consumer groups. The shards of groups restore offsets by themselves, also after the
// caller has gone, so the item must say which groups the caller may change.
type GroupPatterns struct {
	Patterns []string // names, or prefixes that end with *
}

// Covers reports whether a group is selected. A nil GroupPatterns selects all.
func (g *GroupPatterns) Covers(group string) bool {
	return g == nil || slices.ContainsFunc(g.Patterns, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return pattern == group || isPrefix && strings.HasPrefix(group, prefix)
	})
}

func (g *GroupPatterns) check() error {
	if g == nil {
		return nil
	}
	if n := len(g.Patterns); n > groupPatternsMax {
		return &InvalidError{Field: "restore", Reason: fmt.Sprintf("the caller has %d grants on groups, the limit is %d", n, groupPatternsMax)}
	}
	for _, pattern := range g.Patterns {
		if err := checkText("pattern of groups", pattern, groupPatternBytesMax, '!'); err != nil {
			return err
		}
	}
	return nil
}

func (g *GroupPatterns) proto() *fsmpb.GroupPatterns {
	if g == nil {
		return nil
	}
	return &fsmpb.GroupPatterns{Patterns: g.Patterns}
}

func groupPatternsOf(p *fsmpb.GroupPatterns) *GroupPatterns {
	if p == nil {
		return nil
	}
	return &GroupPatterns{Patterns: slices.Clone(p.GetPatterns())}
}
