package output

import (
	"io"

	"github.com/spf13/cobra"
)

// Streams says where and how a command prints. It is for code that does not know cobra.
type Streams struct {
	Out, Err io.Writer
	Command  string // such as "wpd topic read"
	Format   string // what -o says
	ErrInk   Ink    // for what goes to Err
}

// StreamsOf returns the streams of a command whose flags are parsed.
func StreamsOf(cmd *cobra.Command) Streams {
	return Streams{
		Out:     cmd.OutOrStdout(),
		Err:     cmd.ErrOrStderr(),
		Command: cmd.CommandPath(),
		Format:  Format(cmd),
		ErrInk:  InkFor(cmd, cmd.ErrOrStderr()),
	}
}

// WantsObjects says whether results are to be printed for programs, by Object.
func (s Streams) WantsObjects() bool { return s.Format != "table" }

// Object prints v to Out, in one write: as one line of JSON, or as a YAML document.
func (s Streams) Object(v any) error {
	if s.Format == "json" {
		return JSON(s.Out, v)
	}
	return YAML(s.Out, v)
}

// NewProgress returns a progress line on Err.
func (s Streams) NewProgress() *Progress {
	if !IsTerminal(s.Err) {
		return &Progress{}
	}
	return &Progress{w: s.Err, ink: s.ErrInk}
}
