package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/format"
	"go/token"
	"path"
	"slices"
	"strings"
)

// heading begins the generated part of a doc comment.
const heading = "// Its definition:"

// edit replaces the source between two positions.
type edit struct {
	from, to token.Pos
	text     string
}

// apply returns the part [from, to) of a file's source with the edits, which must not overlap.
func (m *module) apply(f *file, from, to token.Pos, edits []edit) string {
	slices.SortFunc(edits, func(a, b edit) int { return int(a.from - b.from) })
	offset := m.fset.File(from).Offset
	var out strings.Builder
	for _, e := range edits {
		out.Write(f.source[offset(from):offset(e.from)])
		out.WriteString(e.text)
		from = e.to
	}
	out.Write(f.source[offset(from):offset(to)])
	return out.String()
}

// rewrite returns a file of p with the current definitions in the comments of its aliases.
func (m *module) rewrite(p *pkg, f *file) ([]byte, error) {
	var edits []edit
	for _, a := range f.aliases() {
		if !m.contains(a.target.path) {
			continue
		}
		lines := handwritten(a.doc)
		if len(lines) == 0 {
			return nil, fmt.Errorf("alias %s has no doc comment: write a sentence that says what it is", a.name)
		}
		code, err := m.definition(p, a)
		if err != nil {
			return nil, fmt.Errorf("alias %s: %w", a.name, err)
		}
		lines = append(lines, "//", heading, "//")
		for line := range strings.SplitSeq(code, "\n") {
			lines = append(lines, strings.TrimSpace("//\t"+line))
		}
		edits = append(edits, edit{a.doc.Pos(), a.doc.End(), strings.Join(lines, "\n")})
	}
	if len(edits) == 0 {
		return f.source, nil
	}
	return format.Source([]byte(m.apply(f, f.syntax.FileStart, f.syntax.FileEnd, edits)))
}

// handwritten returns the lines of a comment before its generated part.
func handwritten(doc *ast.CommentGroup) (lines []string) {
	if doc == nil {
		return nil
	}
	for _, c := range doc.List {
		if c.Text == heading {
			break
		}
		lines = append(lines, c.Text)
	}
	for len(lines) > 0 && lines[len(lines)-1] == "//" {
		lines = lines[:len(lines)-1]
	}
	return lines
}

// definition returns the declarations of an alias's target and of its methods, as if p had them.
func (m *module) definition(p *pkg, a alias) (string, error) {
	target, err := m.load(a.target.path)
	if err != nil {
		return "", err
	}
	for next, name := range target.aliases {
		if name == a.target.name { // the target is an alias too
			a.target = next
			return m.definition(p, a)
		}
	}
	root, err := m.load(m.path)
	if err != nil {
		return "", err
	}
	var declaration string
	var methods []string
	for _, f := range target.files {
		t := translator{module: m, alias: a, file: f, from: target, to: p, root: root}
		f.types(func(spec *ast.TypeSpec, _ *ast.CommentGroup) {
			if spec.Name.Name == a.target.name && !spec.Assign.IsValid() {
				declaration = "type " + a.name + " " + t.source(spec.Type.Pos(), spec.Type)
			}
		})
		for _, method := range f.methods(a.target.name) {
			start := method.Pos()
			if method.Doc != nil {
				start = method.Doc.Pos()
			}
			methods = append(methods, t.source(start, method.Recv, method.Type))
		}
	}
	if declaration == "" {
		return "", fmt.Errorf("package %s does not define %s", a.target.path, a.target.name)
	}
	code, err := format.Source([]byte(strings.Join(append([]string{declaration}, methods...), "\n\n")))
	return string(bytes.TrimSpace(code)), err
}

// translator turns the source in a file of one package into what the user of another package would write.
type translator struct {
	*module
	alias    alias // which is being documented
	file     *file
	from, to *pkg
	root     *pkg // its aliases serve where to has none
}

// source returns the source from start to the end of the last node, without unexported fields.
func (t translator) source(start token.Pos, nodes ...ast.Node) string {
	var edits []edit
	for _, n := range nodes {
		edits = append(edits, t.edits(n)...)
	}
	return t.apply(t.file, start, nodes[len(nodes)-1].End(), edits)
}

func (t translator) edits(node ast.Node) (edits []edit) {
	ast.Inspect(node, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.StructType:
			for _, field := range n.Fields.List {
				edits = append(edits, t.fieldEdits(field)...)
			}
		case *ast.Field: // a parameter, or a method of an interface: its names are no types
			edits = append(edits, t.edits(n.Type)...)
		case *ast.SelectorExpr:
			if s, ok := t.file.resolve(n); ok && t.contains(s.path) {
				edits = append(edits, edit{n.Pos(), n.End(), t.nameOf(s)})
			}
		case *ast.Ident:
			if n.IsExported() {
				edits = append(edits, edit{n.Pos(), n.End(), t.nameOf(symbol{t.from.path, n.Name})})
			}
		default:
			return true
		}
		return false
	})
	return edits
}

// fieldEdits translates a field of a struct, or removes it with its comments if it has no exported name.
func (t translator) fieldEdits(field *ast.Field) []edit {
	embedded := len(field.Names) == 0
	if embedded || slices.ContainsFunc(field.Names, (*ast.Ident).IsExported) {
		return t.edits(field.Type)
	}
	removal := edit{from: field.Pos(), to: field.End()}
	if field.Doc != nil {
		removal.from = field.Doc.Pos()
	}
	if field.Comment != nil {
		removal.to = field.Comment.End()
	}
	return []edit{removal}
}

func (t translator) nameOf(s symbol) string {
	if s == t.alias.target {
		return t.alias.name
	}
	if name, ok := t.to.aliases[s]; ok {
		return name
	}
	if name, ok := t.root.aliases[s]; ok {
		return t.root.name + "." + name
	}
	return path.Base(s.path) + "." + s.name
}
