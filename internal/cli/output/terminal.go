package output

import (
	"io"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// AddFlags adds the flags of all commands.
func AddFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringP("output", "o", "table", "output format: table, json (one object per line) or yaml (one document per object)")
	f.String("color", "auto", "when to use colours: auto (on a terminal, unless NO_COLOR is set), always or never")
}

// IsTerminal says whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// IsTerminalInput says whether r is a terminal.
func IsTerminalInput(r io.Reader) bool {
	f, ok := r.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Ink colours text, or leaves it as it is.
type Ink struct{ On bool }

// InkFor says whether what goes to w may be coloured.
func InkFor(cmd *cobra.Command, w io.Writer) Ink {
	switch color, _ := cmd.Flags().GetString("color"); color {
	case "always":
		return Ink{true}
	case "never":
		return Ink{false}
	}
	return Ink{os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" && IsTerminal(w)}
}

func (i Ink) paint(code, s string) string {
	if !i.On || s == "" {
		return s
	}
	return "\x1b[" + code + "m" + s + "\x1b[0m"
}

func (i Ink) Bold(s string) string { return i.paint("1", s) }

func (i Ink) Dim(s string) string { return i.paint("2", s) }

func (i Ink) Red(s string) string { return i.paint("31", s) }

func (i Ink) Green(s string) string { return i.paint("32", s) }
