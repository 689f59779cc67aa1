package export

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
)

// Type is the type of a column that is filled from JSON entries.
type Type string

// The types of columns.
const (
	String Type = "string"
	Int    Type = "int"
	Float  Type = "float"
	Bool   Type = "bool"
	Time   Type = "time" // a string in RFC 3339
	JSON   Type = "json" // any value, as JSON text
)

var types = []Type{String, Int, Float, Bool, Time, JSON}

const (
	// columnsMax bounds memory, because each column buffers a page.
	columnsMax = 256
	// nameBytesMax is the longest name of a column or a field.
	nameBytesMax = 128
)

// Column is a typed column that holds one field of JSON entries.
type Column struct {
	Name  string `json:"name"`
	Field string `json:"field"` // a key, or keys of nested objects joined by dots
	Type  Type   `json:"type"`  // "" until it is inferred
}

// String returns the column as ParseColumns takes it.
func (c Column) String() string {
	s := c.Field
	if c.Name != c.Field {
		s = c.Name + "=" + s
	}
	if c.Type != "" {
		s += ":" + string(c.Type)
	}
	return s
}

// FormatColumns returns a list as ParseColumns takes it.
func FormatColumns(columns []Column) string {
	parts := make([]string, len(columns))
	for i, c := range columns {
		parts[i] = c.String()
	}
	return strings.Join(parts, ",")
}

// notInName matches what some query engine refuses in a column's name.
var notInName = regexp.MustCompile(`[^\pL\pN_]`)

// ParseColumns parses a list of [NAME=]FIELD[:TYPE], separated by commas.
func ParseColumns(list string) ([]Column, error) { return parseColumns(list, logLayout.reserved) }

// ParseTopicColumns is ParseColumns for a topic, whose files have other columns of their own.
func ParseTopicColumns(list string) ([]Column, error) {
	return parseColumns(list, topicLayout.reserved)
}

func parseColumns(list string, reserved []string) ([]Column, error) {
	if n := strings.Count(list, ",") + 1; n > columnsMax {
		return nil, fmt.Errorf("%w: %d columns; at most %d are allowed", wpd.ErrInvalid, n, columnsMax)
	}
	var columns []Column
	taken := newNames(reserved)
	for item := range strings.SplitSeq(list, ",") {
		c, problem := parseColumn(item)
		if problem == "" && c.Name != "" && !taken.take(c.Name) {
			problem = fmt.Sprintf("its name is taken; names must differ, in more than case, from each other and from %s", strings.Join(reserved, ", "))
		}
		if problem == "" && c.Name == "" && slices.Contains(columns, c) {
			problem = "it is given twice"
		}
		if problem != "" {
			return nil, fmt.Errorf("%w: column %.200q: %s", wpd.ErrInvalid, item, problem)
		}
		columns = append(columns, c)
	}
	for i, c := range columns {
		if c.Name == "" {
			columns[i].Name = taken.derive(c.Field, reserved)
		}
	}
	return columns, nil
}

func parseColumn(item string) (c Column, problem string) {
	name, field, named := strings.Cut(item, "=")
	if !named {
		name, field = "", item
	}
	if i := strings.LastIndexByte(field, ':'); i >= 0 {
		field, c.Type = field[:i], Type(strings.ToLower(strings.TrimSpace(field[i+1:])))
		if !slices.Contains(types, c.Type) {
			return c, "unknown type; want string, int, float, bool, time or json"
		}
	}
	c.Name, c.Field = strings.TrimSpace(name), strings.TrimSpace(field)
	switch {
	case c.Field == "":
		return c, "no field; want [NAME=]FIELD[:TYPE], for example status:int"
	case len(c.Field) > nameBytesMax || len(c.Name) > nameBytesMax:
		return c, fmt.Sprintf("a name or a field may have at most %d bytes", nameBytesMax)
	case named && (c.Name == "" || notInName.MatchString(c.Name)):
		return c, "a name consists of letters, digits and _"
	}
	return c, ""
}

// names are the names in use, in lower case: SQL ignores case.
type names map[string]bool

func newNames(reserved []string) names {
	n := names{}
	for _, name := range reserved {
		n[name] = true
	}
	return n
}

// take reports whether name was free.
func (n names) take(name string) bool {
	name = strings.ToLower(name)
	free := !n[name]
	n[name] = true
	return free
}

// derive takes a free name that resembles a field's.
func (n names) derive(field string, reserved []string) string {
	base := notInName.ReplaceAllString(field, "_")
	if slices.Contains(reserved, strings.ToLower(base)) {
		base = "json_" + base
	}
	name := base
	for i := 2; !n.take(name); i++ {
		name = fmt.Sprintf("%s_%d", base, i)
	}
	return name
}

// satisfies reports whether have are the wanted columns, in any order. A wanted column without
// a type matches every type.
func satisfies(have, want []Column) bool {
	return len(have) == len(want) && !slices.ContainsFunc(want, func(w Column) bool {
		return !slices.ContainsFunc(have, func(h Column) bool {
			return h.Name == w.Name && h.Field == w.Field && (w.Type == "" || h.Type == w.Type)
		})
	})
}
