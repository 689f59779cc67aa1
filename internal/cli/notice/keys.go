package notice

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/internal/cli/output"
)

// neededKeysShown is how many keys a backup or a recovery lists for people; -o json has all.
const neededKeysShown = 20

// NeededKeys lists the keys without which the encrypted logs in a bucket cannot be read.
func NeededKeys(w io.Writer, users map[string][]string) {
	ids := slices.SortedFunc(maps.Keys(users), func(a, b string) int { return strings.Compare(users[a][0]+" "+a, users[b][0]+" "+b) })
	for _, id := range ids[:min(len(ids), neededKeysShown)] {
		fmt.Fprintf(w, "needs key %s, for log %s\n", id, KeyUsersText(users[id]))
	}
	if left := len(ids) - neededKeysShown; left > 0 {
		fmt.Fprintf(w, "… and %s; -o json lists all\n", output.Plural(left, "more key"))
	}
	if len(ids) > 0 {
		fmt.Fprintln(w, "the keys are only in the key store: wpd key backup copies it, and wpd verify --bucket with the key flags checks a copy")
	}
}

// KeyUsersText names the first of the logs that use a key, and counts the others.
func KeyUsersText(names []string) string {
	switch len(names) {
	case 0:
		return "-"
	case 1:
		return names[0]
	}
	return fmt.Sprintf("%s and %d more", names[0], len(names)-1)
}
