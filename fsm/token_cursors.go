package fsm

import (
	"slices"
	"strings"
)

// LevelCursorPermission is the feature level from which changing a cursor needs the permission cursor.
// Below it, read includes that permission.
const LevelCursorPermission uint64 = 9

// WithCursorPermission returns a token's Allow with the permission cursor in each grant that has read.
// It is part of the replicated function.
func WithCursorPermission(allow string) string {
	grants := strings.Fields(allow)
	for i, grant := range grants {
		list, scope, _ := strings.Cut(grant, ":")
		if slices.Contains(strings.Split(list, ","), "read") {
			grants[i] = list + ",cursor:" + scope
		}
	}
	return strings.Join(grants, " ")
}

// tokensWithCursorPermission returns a copy in which the tokens keep what read has allowed them below LevelCursorPermission.
func tokensWithCursorPermission(tokens []*Token) []*Token {
	tokens = slices.Clone(tokens)
	for i, t := range tokens {
		next := *t
		next.Allow = WithCursorPermission(t.Allow)
		// Nodes propose at most 64 grants, which always fit. The state must stay valid after any command.
		fits := len(next.Allow) <= tokenAllowBytesMax
		if t.State == TokenRevoked || next.Allow == t.Allow || !fits {
			continue
		}
		next.Changes++ // so that a change which was computed from the old grants is refused
		tokens[i] = &next
	}
	return tokens
}

// checkAtLevel is check with the limit of a feature level.
func (t *Token) checkAtLevel(level uint64) error {
	if level < LevelCursorPermission {
		if err := checkText("allow", t.Allow, tokenAllowBytesMaxBelow9, ' '); err != nil {
			return err
		}
	}
	return t.check()
}
