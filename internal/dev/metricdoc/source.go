package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// skipped are the folders whose metrics no release exports.
var skipped = []string{"examples", "testcluster", "testdata", "node_modules"}

// setFolder has telemetry.Metrics, which only passes on its callers' names. The packages below it have metrics.
const setFolder = "internal/telemetry"

// metric is one row of the page.
type metric struct {
	name, kind, help string
	labels           []string // sorted
}

// pkg is the source of one package, without its tests. No types are checked, so nothing is compiled.
type pkg struct {
	fset    *token.FileSet
	files   []*ast.File
	globals scope
}

// findMetrics returns the metrics that a module defines, by name.
func findMetrics(root fs.FS) ([]metric, error) {
	byName := make(map[string]metric)
	err := fs.WalkDir(root, ".", func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		hidden := dir != "." && strings.HasPrefix(d.Name(), ".")
		if hidden || slices.Contains(skipped, d.Name()) {
			return fs.SkipDir
		}
		if dir == setFolder {
			return nil
		}
		p, err := load(root, dir)
		if err != nil {
			return err
		}
		found, err := p.metrics()
		if err != nil {
			return err
		}
		for _, m := range found {
			if other, ok := byName[m.name]; ok && row(other) != row(m) {
				return fmt.Errorf("%s: %s has another definition, which differs in its type, labels or help", dir, m.name)
			}
			byName[m.name] = m
		}
		return nil
	})
	byOrder := func(a, b metric) int { return strings.Compare(a.name, b.name) }
	return slices.SortedFunc(maps.Values(byName), byOrder), err
}

// load parses a package. The result has no files if the package imports nothing that makes metrics.
func load(root fs.FS, dir string) (*pkg, error) {
	names, err := fs.Glob(root, path.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") })
	sources := make([][]byte, len(names))
	for i, name := range names {
		if sources[i], err = fs.ReadFile(root, name); err != nil {
			return nil, err
		}
	}
	p := &pkg{fset: token.NewFileSet(), globals: scope{}}
	if !slices.ContainsFunc(sources, importsMetrics) {
		return p, nil
	}
	for i, name := range names {
		file, err := parser.ParseFile(p.fset, name, sources[i], parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		p.files = append(p.files, file)
		for _, decl := range file.Decls {
			if values, ok := decl.(*ast.GenDecl); ok {
				p.globals.declare(values)
			}
		}
	}
	return p, nil
}

func importsMetrics(source []byte) bool {
	return bytes.Contains(source, []byte("/client_golang/prometheus\"\n")) || bytes.Contains(source, []byte("/"+setFolder+"\"\n"))
}

// metrics returns what the package defines. A definition that it cannot read is an error, so that none is left out.
func (p *pkg) metrics() (all []metric, err error) {
	for _, file := range p.files {
		ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || err != nil {
				return err == nil
			}
			d, ok := definitionOf(call, file)
			if !ok {
				return true
			}
			found, errRead := p.read(d, file, stack)
			if errRead != nil {
				err = fmt.Errorf("%s: %w; write a metric's name, help and labels as constants, there or in the calls of one helper function",
					p.fset.Position(call.Pos()), errRead)
			}
			all = append(all, found...)
			return true
		})
	}
	return all, err
}

// read returns the metric of a definition, or one for each call if the definition is in a helper function.
func (p *pkg) read(d definition, file *ast.File, stack []ast.Node) (all []metric, err error) {
	names := maps.Clone(p.globals)
	if function, ok := stack[1].(*ast.FuncDecl); ok {
		names.declare(function)
	}
	scopes := p.helperCalls(names, stack)
	if _, err := names.text(d.name); err == nil || len(scopes) == 0 {
		scopes = []scope{names}
	}
	d.constLabels = append(d.constLabels, wrappedLabels(file)...)
	for _, s := range scopes {
		m, err := d.evaluate(s)
		if err != nil {
			return nil, err
		}
		if d.ofSet && !strings.HasPrefix(m.name, "wpd_") {
			prefix, err := p.setPrefix(file)
			if err != nil {
				return nil, err
			}
			m.name = prefix + m.name
		}
		all = append(all, m)
	}
	return all, nil
}

// helperCalls returns a scope for each call of the innermost named function of a stack, in which its parameters have their values.
func (p *pkg) helperCalls(names scope, stack []ast.Node) (scopes []scope) {
	name, signature, callers := p.innermostFunction(stack)
	for _, caller := range callers {
		for n := range ast.Preorder(caller) {
			if call, ok := n.(*ast.CallExpr); ok && lastName(call.Fun) == name {
				scopes = append(scopes, names.withArguments(signature, call.Args))
			}
		}
	}
	return scopes
}

// innermostFunction returns a declared function, or a literal that is assigned to a name, and the code that may call it.
func (p *pkg) innermostFunction(stack []ast.Node) (name string, signature *ast.FuncType, callers []ast.Node) {
	for i, n := range slices.Backward(stack) {
		switch n := n.(type) {
		case *ast.FuncLit:
			if assign, ok := stack[i-1].(*ast.AssignStmt); ok && len(assign.Lhs) == 1 {
				return lastName(assign.Lhs[0]), n.Type, []ast.Node{stack[1]}
			}
		case *ast.FuncDecl:
			for _, file := range p.files {
				callers = append(callers, file)
			}
			return n.Name.Name, n.Type, callers
		}
	}
	return "", nil, nil
}

// setPrefix returns the Prefix that a file gives to its telemetry.Metrics, or else the one that its package gives.
func (p *pkg) setPrefix(file *ast.File) (string, error) {
	prefixes := p.prefixesIn(file)
	if len(prefixes) == 0 {
		prefixes = p.prefixesIn(p.files...)
	}
	if len(prefixes) != 1 {
		return "", fmt.Errorf("the metric's set needs one Prefix that begins with wpd_, and there are %q", prefixes)
	}
	return prefixes[0], nil
}

func (p *pkg) prefixesIn(files ...*ast.File) (prefixes []string) {
	add := func(field, value ast.Expr) {
		if lastName(field) != "Prefix" {
			return
		}
		prefix, err := p.globals.text(value)
		if err == nil && strings.HasPrefix(prefix, "wpd_") && !slices.Contains(prefixes, prefix) {
			prefixes = append(prefixes, prefix)
		}
	}
	for _, file := range files {
		for n := range ast.Preorder(file) {
			switch n := n.(type) {
			case *ast.KeyValueExpr:
				add(n.Key, n.Value)
			case *ast.AssignStmt:
				add(n.Lhs[0], n.Rhs[0])
			}
		}
	}
	return prefixes
}

// wrappedLabels returns the labels that a file adds with prometheus.WrapRegistererWith. They count for all its metrics.
func wrappedLabels(file *ast.File) (labels []ast.Expr) {
	for n := range ast.Preorder(file) {
		if call, ok := n.(*ast.CallExpr); ok && lastName(call.Fun) == "WrapRegistererWith" {
			labels = append(labels, call.Args[0])
		}
	}
	return labels
}
