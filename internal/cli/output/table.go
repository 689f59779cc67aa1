package output

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// Column is one of a table.
type Column struct {
	Title string
	Left  bool // text; numbers stand right
}

// Table prints rows under a header, columns two spaces apart.
func Table(w io.Writer, ink Ink, columns []Column, rows [][]string) error {
	return NewLongTable(w, ink, columns).Print(rows)
}

// LongTable is a table that is printed in parts. A column is as wide as its widest cell up to the end of the part.
type LongTable struct {
	w       io.Writer
	ink     Ink
	columns []Column
	widths  []int
	begun   bool
}

// NewLongTable returns a table of which nothing is printed yet.
func NewLongTable(w io.Writer, ink Ink, columns []Column) *LongTable {
	return &LongTable{w: w, ink: ink, columns: columns, widths: make([]int, len(columns))}
}

// Begun reports whether the header is printed.
func (t *LongTable) Begun() bool { return t.begun }

// Print prints the next rows, and the header before the first.
func (t *LongTable) Print(rows [][]string) error {
	titles := make([]string, len(t.columns))
	for i, c := range t.columns {
		titles[i] = c.Title
		t.widths[i] = max(t.widths[i], utf8.RuneCountInString(c.Title))
		for _, row := range rows {
			t.widths[i] = max(t.widths[i], utf8.RuneCountInString(row[i]))
		}
	}
	if !t.begun {
		t.begun = true
		if _, err := fmt.Fprintln(t.w, t.ink.Dim(t.line(titles))); err != nil {
			return err
		}
	}
	for _, row := range rows {
		if _, err := fmt.Fprintln(t.w, t.line(row)); err != nil {
			return err
		}
	}
	return nil
}

func (t *LongTable) line(cells []string) string {
	var b strings.Builder
	for i, c := range t.columns {
		cell := cells[i]
		pad := strings.Repeat(" ", t.widths[i]-utf8.RuneCountInString(cell))
		if c.Left {
			cell += pad
		} else {
			cell = pad + cell
		}
		if i > 0 {
			b.WriteString("  ")
		}
		b.WriteString(cell)
	}
	return strings.TrimRight(b.String(), " ")
}

// Fields prints names and values, the values below each other.
func Fields(w io.Writer, ink Ink, fields [][2]string) error {
	width := 0
	for _, f := range fields {
		width = max(width, utf8.RuneCountInString(f[0]))
	}
	for _, f := range fields {
		pad := strings.Repeat(" ", width-utf8.RuneCountInString(f[0]))
		if _, err := fmt.Fprintln(w, ink.Dim(f[0])+pad+"  "+f[1]); err != nil {
			return err
		}
	}
	return nil
}
