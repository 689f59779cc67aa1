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
	widths := make([]int, len(columns))
	for i, c := range columns {
		widths[i] = utf8.RuneCountInString(c.Title)
		for _, row := range rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
	}
	line := func(cells func(i int) string) string {
		var b strings.Builder
		for i, c := range columns {
			cell := cells(i)
			pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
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
	if _, err := fmt.Fprintln(w, ink.Dim(line(func(i int) string { return columns[i].Title }))); err != nil {
		return err
	}
	for _, row := range rows {
		if _, err := fmt.Fprintln(w, line(func(i int) string { return row[i] })); err != nil {
			return err
		}
	}
	return nil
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
