package journal

import (
	"bytes"

	"github.com/wpd-io/wpd/fragment"
)

// Scan returns what a fence would, for a file with these bytes.
func Scan(file []byte, epoch fragment.Epoch) (Held, error) {
	c, err := scan(bytes.NewReader(file), int64(len(file)), epoch)
	return c.held(), err
}
