package cmdline

import (
	"fmt"
	"strings"

	"github.com/wpd-io/wpd"
)

// ParseHeaders reads the values of -H: KEY=VALUE, where VALUE may have any
// bytes, and KEY any but "=".
func ParseHeaders(flags []string) ([]wpd.Header, error) {
	var headers []wpd.Header
	for _, s := range flags {
		key, value, ok := strings.Cut(s, "=")
		switch {
		case !ok:
			return nil, fmt.Errorf("-H is %q; want KEY=VALUE", s)
		case key == "":
			return nil, fmt.Errorf("-H is %q; the key is empty", s)
		}
		headers = append(headers, wpd.Header{Key: key, Value: []byte(value)})
	}
	return headers, nil
}
