package notice

import (
	"fmt"
	"io"
)

// CountsLSNs says below a table that one of its columns counts more than a reader gets.
func CountsLSNs(stderr io.Writer, column string) {
	fmt.Fprintf(stderr, "note: %s includes any transaction markers, aborted writes and chunks of large values\n", column)
}
