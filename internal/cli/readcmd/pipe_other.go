//go:build !unix

package readcmd

import (
	"context"
	"io"
)

// watchReaderOf does nothing on these systems. A closed pipe shows at the next write.
func watchReaderOf(io.Writer, context.CancelCauseFunc) (stop func()) { return func() {} }
