package output

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
)

// clearLine empties a terminal's current line.
const clearLine = "\r\x1b[K"

// Progress says on a terminal what a long command is doing, in one line that
// the next one replaces. Without a terminal it is silent.
type Progress struct {
	w   io.Writer // nil: silent
	ink Ink
}

// NewProgress returns a progress line on the command's stderr.
func NewProgress(cmd *cobra.Command) *Progress { return StreamsOf(cmd).NewProgress() }

// Say replaces the line.
func (p *Progress) Say(format string, args ...any) {
	if p.w != nil {
		fmt.Fprint(p.w, clearLine, p.ink.Dim(fmt.Sprintf(format, args...)))
	}
}

// Clear removes the line.
func (p *Progress) Clear() {
	if p.w != nil {
		fmt.Fprint(p.w, clearLine)
	}
}

// ProgressEvery is how often to update a progress line, so that the terminal does not slow the work.
const ProgressEvery = 100 * time.Millisecond
