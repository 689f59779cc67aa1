//go:build !wpd_no_filter

package filter

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/traits"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// warningsMax keeps the warnings small enough for an HTTP header.
	warningsMax = 8
	// lintStepsMax bounds the values of one entry that are examined for warnings.
	lintStepsMax = 10_000
)

// kinds is a set of the two kinds of values that CEL takes for unequal without an error.
type kinds uint8

const (
	numberKind kinds = 1 << iota
	stringKind
)

func (k kinds) String() string {
	if k == numberKind {
		return "a number"
	}
	return "a string"
}

func kindOfType(t *types.Type) kinds {
	switch t.Kind() {
	case types.IntKind, types.UintKind, types.DoubleKind:
		return numberKind
	case types.StringKind:
		return stringKind
	}
	return 0
}

// path is a header or a part of the JSON value that an expression names. The paths form two trees.
type path struct {
	text     string // as an expression would write it, with [] for any element of an array
	name     string // in its parent, unless it stands for elements
	members  []*path
	elements *path

	wants kinds   // what the expression compares it with; both: it expects either
	peers []*path // the paths that the expression compares it with

	seen     bool
	kind     kinds        // of its value in the entry at lsn
	lsn      fragment.LSN // of the last entry that had it
	mismatch string       // the warning about the first comparison of a number with a string
}

var identifier = regexp.MustCompile(`^[A-Za-z_]\w*$`)

func (p *path) member(name string) *path {
	if i := slices.IndexFunc(p.members, func(m *path) bool { return m.name == name }); i >= 0 {
		return p.members[i]
	}
	m := &path{name: name, text: fmt.Sprintf("%s[%+q]", p.text, name)}
	if identifier.MatchString(name) {
		m.text = p.text + "." + name
	}
	p.members = append(p.members, m)
	return m
}

func (p *path) element() *path {
	if p.elements == nil {
		p.elements = &path{text: p.text + "[]"}
	}
	return p.elements
}

// linter finds the mistakes that leave an expression valid: a field that no entry has, and a
// comparison of a number with a string. It does not affect what matches.
type linter struct {
	json, headers path
	paired        []*path // those with peers
	steps         int     // spent on the current entry
}

// newLinter must see the tree before the meter instruments it.
func newLinter(tree *ast.AST) *linter {
	l := &linter{json: path{text: "json"}, headers: path{text: "headers"}}
	for _, e := range ast.MatchDescendants(ast.NavigateAST(tree), ast.AllMatcher()) {
		l.resolve(e)
		if e.Kind() != ast.CallKind {
			continue
		}
		switch args := e.Children(); e.AsCall().FunctionName() {
		case operators.Equals, operators.NotEquals, operators.Less, operators.LessEquals, operators.Greater, operators.GreaterEquals:
			l.compare(args[0], args[1])
			l.compare(args[1], args[0])
		case operators.In:
			l.contains(args[1], args[0])
		case "type":
			if p := l.resolve(args[0]); p != nil {
				p.wants = numberKind | stringKind
			}
		}
	}
	return l
}

// resolve returns the path that e stands for, or nil.
func (l *linter) resolve(e ast.NavigableExpr) *path {
	switch e.Kind() {
	case ast.IdentKind:
		return l.variable(e)
	case ast.SelectKind:
		if p := l.resolve(e.Children()[0]); p != nil {
			if p = p.member(e.AsSelect().FieldName()); !e.AsSelect().IsTestOnly() {
				return p
			}
		}
	case ast.CallKind:
		if e.AsCall().FunctionName() != operators.Index {
			return nil
		}
		args := e.Children()
		switch p := l.resolve(args[0]); {
		case p == nil:
		case args[1].Type().Kind() == types.IntKind:
			return p.element()
		default:
			if name, ok := stringOf(args[1]); ok {
				return p.member(name)
			}
		}
	}
	return nil
}

// variable resolves json, headers, and the variable of a loop over a path.
func (l *linter) variable(e ast.NavigableExpr) *path {
	name := e.AsIdent()
	for child := e; ; {
		parent, ok := child.Parent()
		if !ok {
			break
		}
		if loop := parent.AsComprehension(); parent.Kind() == ast.ComprehensionKind && loop.IterVar() == name && loop.IterRange().ID() != child.ID() {
			if p := l.resolve(parent.Children()[0]); p != nil {
				return p.element()
			}
			return nil
		}
		child = parent
	}
	switch strings.TrimPrefix(name, ".") {
	case "json":
		return &l.json
	case "headers":
		return &l.headers
	}
	return nil
}

func (l *linter) compare(e, with ast.NavigableExpr) {
	p, kind := l.resolve(e), kindOfType(with.Type())
	if p == nil {
		return
	}
	p.wants |= kind
	if peer := l.resolve(with); kind == 0 && peer != nil && !slices.Contains(peer.peers, p) {
		p.peers, l.paired = append(p.peers, peer), append(l.paired, p)
	}
}

// contains notes the expression "e in collection".
func (l *linter) contains(collection, e ast.NavigableExpr) {
	if collection.Kind() == ast.ListKind {
		for _, element := range collection.Children() {
			l.compare(e, element)
		}
		return
	}
	name, literal := stringOf(e)
	switch p := l.resolve(collection); {
	case p == nil:
	case literal && (p == &l.headers || p == &l.json):
		p.member(name)
	default: // for a nested value, a name may also be an element of an array
		p.element().wants |= kindOfType(e.Type())
	}
}

// examine looks at an entry, and at its JSON value unless that is nil.
func (l *linter) examine(e api.Match, json any) {
	l.steps, l.headers.seen = 0, true
	for _, p := range l.headers.members {
		if !p.seen {
			l.steps += len(e.Headers)
			p.seen = slices.ContainsFunc(e.Headers, func(h fragment.Header) bool { return h.Key == p.name })
		}
	}
	if json == nil {
		return
	}
	l.visit(&l.json, json, e.LSN)
	for _, p := range l.paired {
		for _, peer := range p.peers {
			if p.lsn == e.LSN && peer.lsn == e.LSN && p.mismatch == "" && p.kind^peer.kind == numberKind|stringKind && p.wants != numberKind|stringKind {
				p.mismatch = fmt.Sprintf("the filter compares %.100s with %.100s, but at LSN %d they are %v and %v", p.text, peer.text, e.LSN, p.kind, peer.kind)
			}
		}
	}
}

func (l *linter) visit(p *path, value any, lsn fragment.LSN) {
	l.steps += 1 + len(p.members)
	p.seen, p.kind, p.lsn = true, 0, lsn
	switch value := value.(type) {
	case types.Int, types.Uint, types.Double:
		p.kind = numberKind
	case types.String:
		p.kind = stringKind
	case map[string]any:
		for _, m := range p.members {
			if v, ok := value[m.name]; ok {
				l.visit(m, v, lsn)
			}
		}
	case traits.Mapper:
		for _, m := range p.members {
			if v, ok := value.Find(types.String(m.name)); ok {
				l.visit(m, v, lsn)
			}
		}
	case traits.Lister:
		for it := value.Iterator(); p.elements != nil && it.HasNext() == types.True; {
			if l.steps > lintStepsMax {
				p.elements.assumeSeen()
				break
			}
			l.visit(p.elements, it.Next(), lsn)
		}
	}
	if p.kind != 0 && p.wants != 0 && p.wants&p.kind == 0 && p.mismatch == "" {
		p.mismatch = fmt.Sprintf("the filter compares %.100s with %v, but at LSN %d it is %v", p.text, p.wants, lsn, p.kind)
	}
}

// assumeSeen prevents a warning about fields that may be in elements that were not examined.
func (p *path) assumeSeen() {
	p.seen = true
	for _, m := range p.members {
		m.assumeSeen()
	}
	if p.elements != nil {
		p.elements.assumeSeen()
	}
}

// warnings appends those about a path and what lies below it.
func (p *path) warnings(all []string) []string {
	if !p.seen {
		return all
	}
	if p.mismatch != "" {
		all = append(all, p.mismatch)
	}
	for _, m := range p.members {
		if !m.seen {
			all = append(all, fmt.Sprintf("no entry that the filter has examined has %.100s", m.text))
		}
		all = m.warnings(all)
	}
	if p.elements != nil {
		all = p.elements.warnings(all)
	}
	return all
}

// Warnings describes likely mistakes in the expression, judged by the entries so far, in ASCII.
// A warning about a missing field is withdrawn once an entry has the field.
func (f *Filter) Warnings() []string {
	if f.linter == nil {
		return nil
	}
	var all []string
	if f.unjudged != 0 {
		all = append(all, fmt.Sprintf("text and json cannot look into a large value, so the one at LSN %d and perhaps later ones do not match", f.unjudged))
	}
	all = f.linter.headers.warnings(f.linter.json.warnings(all))
	return all[:min(len(all), warningsMax)]
}
