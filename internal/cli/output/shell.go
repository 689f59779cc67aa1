package output

import (
	"regexp"
	"strings"
)

var shellSafe = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// ShellWords joins arguments so that a POSIX shell reads the same ones back.
func ShellWords(args ...string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		if words[i] = arg; !shellSafe.MatchString(arg) {
			words[i] = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}
