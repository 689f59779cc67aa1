package figures

import (
	"fmt"
	"os"
	"strings"
)

const begin, end = "<!-- figures -->\n", "<!-- end -->"

// Put replaces what stands in a document between the lines <!-- figures --> and
// <!-- end -->.
func Put(document, text string) error {
	old, err := os.ReadFile(document)
	if err != nil {
		return err
	}
	before, rest, ok := strings.Cut(string(old), begin)
	_, after, closed := strings.Cut(rest, end)
	if !ok || !closed {
		return fmt.Errorf("%s has no lines %q and %q", document, strings.TrimSpace(begin), end)
	}
	return os.WriteFile(document, []byte(before+begin+text+end+after), 0o644)
}
