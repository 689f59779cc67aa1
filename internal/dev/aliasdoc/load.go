package main

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
)

// module parses the packages of one module when they are needed. It checks no types, so it
// compiles nothing.
type module struct {
	root, path string
	fset       *token.FileSet
	packages   map[string]*pkg // by import path
}

type pkg struct {
	name, path string
	files      []*file
	// aliases holds this package's name for each type of another package that it has one for.
	aliases map[symbol]string
}

type file struct {
	name    string
	source  []byte
	syntax  *ast.File
	imports map[string]string // paths, by the name in this file
}

// symbol is a name in a package.
type symbol struct{ path, name string }

// alias is an exported declaration "type NAME = PACKAGE.TYPE".
type alias struct {
	name   string
	target symbol
	doc    *ast.CommentGroup // may be nil
}

func newModule(root, path string) *module {
	return &module{root: root, path: path, fset: token.NewFileSet(), packages: make(map[string]*pkg)}
}

func (m *module) importPath(dir string) string { return path.Join(m.path, dir) }

func (m *module) contains(importPath string) bool {
	return strings.HasPrefix(importPath+"/", m.path+"/")
}

// load returns the files of a package's default build, without its tests.
func (m *module) load(importPath string) (*pkg, error) {
	if p := m.packages[importPath]; p != nil {
		return p, nil
	}
	dir := filepath.Join(m.root, strings.TrimPrefix(importPath, m.path))
	listed, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, err
	}
	p := &pkg{name: listed.Name, path: importPath, aliases: make(map[symbol]string)}
	for _, name := range listed.GoFiles {
		f, err := m.parse(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		p.files = append(p.files, f)
		for _, a := range f.aliases() {
			p.aliases[a.target] = a.name
		}
	}
	m.packages[importPath] = p
	return p, nil
}

func (m *module) parse(name string) (*file, error) {
	source, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	syntax, err := parser.ParseFile(m.fset, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	f := &file{name: name, source: source, syntax: syntax, imports: make(map[string]string)}
	for _, spec := range syntax.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return nil, err
		}
		if spec.Name != nil {
			f.imports[spec.Name.Name] = imported
		} else {
			f.imports[path.Base(imported)] = imported
		}
	}
	return f, nil
}

// resolve returns what an expression of the form PACKAGE.NAME refers to.
func (f *file) resolve(e ast.Expr) (symbol, bool) {
	selector, ok := e.(*ast.SelectorExpr)
	if !ok {
		return symbol{}, false
	}
	qualifier, ok := selector.X.(*ast.Ident)
	if !ok {
		return symbol{}, false
	}
	imported, ok := f.imports[qualifier.Name]
	return symbol{imported, selector.Sel.Name}, ok
}

// types calls visit for each type that the file declares, with its doc comment.
func (f *file) types(visit func(*ast.TypeSpec, *ast.CommentGroup)) {
	for _, decl := range f.syntax.Decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok || group.Tok != token.TYPE {
			continue
		}
		for _, spec := range group.Specs {
			spec := spec.(*ast.TypeSpec)
			if group.Lparen.IsValid() {
				visit(spec, spec.Doc)
			} else {
				visit(spec, group.Doc)
			}
		}
	}
}

// aliases returns the file's aliases in their order.
func (f *file) aliases() (all []alias) {
	f.types(func(spec *ast.TypeSpec, doc *ast.CommentGroup) {
		target, qualified := f.resolve(spec.Type)
		if qualified && spec.Assign.IsValid() && spec.Name.IsExported() {
			all = append(all, alias{name: spec.Name.Name, target: target, doc: doc})
		}
	})
	return all
}

// methods returns the exported methods of a type.
func (f *file) methods(typeName string) (all []*ast.FuncDecl) {
	for _, decl := range f.syntax.Decls {
		method, ok := decl.(*ast.FuncDecl)
		if !ok || method.Recv == nil || !method.Name.IsExported() {
			continue
		}
		receiver := method.Recv.List[0].Type
		if pointer, ok := receiver.(*ast.StarExpr); ok {
			receiver = pointer.X
		}
		if name, ok := receiver.(*ast.Ident); ok && name.Name == typeName {
			all = append(all, method)
		}
	}
	return all
}
