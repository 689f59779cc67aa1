package main

import (
	"fmt"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// rootName stands for the module's root folder in the lists.
const rootName = "wpd"

// version has the shown names that one version of the module declares.
type version struct {
	module  string
	objects map[string]types.Object // by full name
}

// load looks up the listed names in the module in dir, and leaves out those that it lacks.
func load(dir string, listed []string) (*version, error) {
	var patterns []string
	for _, name := range listed {
		folder, _, _ := strings.Cut(name, ".")
		if folder == rootName {
			folder = ""
		}
		if _, err := os.Stat(filepath.Join(dir, folder)); err == nil {
			patterns = append(patterns, "./"+folder)
		}
	}
	mode := packages.NeedName | packages.NeedTypes | packages.NeedModule
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: mode}, patterns...)
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", dir, err)
	}
	if packages.PrintErrors(loaded) > 0 {
		return nil, fmt.Errorf("the module in %s does not compile", dir)
	}

	v := &version{objects: make(map[string]types.Object)}
	for _, p := range loaded {
		v.module = p.Module.Path
		folder, below := strings.CutPrefix(p.PkgPath, v.module+"/")
		if !below {
			folder = rootName
		}
		whole := slices.Contains(listed, folder+".*")
		for name, object := range exports(p.Types) {
			name = folder + "." + name
			if whole || slices.Contains(listed, name) {
				v.objects[name] = object
			}
		}
	}
	return v, nil
}

func (v *version) isComparableType(name string) bool {
	typeName, isType := v.objects[name].(*types.TypeName)
	return isType && types.Comparable(typeName.Type())
}

// exports returns the exported names of a package, with the fields and methods of its types as "Type.Member".
func exports(p *types.Package) map[string]types.Object {
	all := make(map[string]types.Object)
	for _, name := range p.Scope().Names() {
		if !token.IsExported(name) {
			continue
		}
		object := p.Scope().Lookup(name)
		all[name] = object
		if _, isType := object.(*types.TypeName); !isType {
			continue
		}
		for _, member := range members(object.Type()) {
			all[name+"."+member.Name()] = member
		}
	}
	return all
}

// members returns the exported fields and methods of a type, including the promoted ones.
func members(t types.Type) (all []types.Object) {
	names := make(map[string]bool)
	addFieldNames(names, t)
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		names[method.Obj().Name()] = true
	}
	for name := range names {
		// The lookup finds no unexported name, and none that two embedded types both have.
		if member, _, _ := types.LookupFieldOrMethod(t, false, nil, name); member != nil {
			all = append(all, member)
		}
	}
	return all
}

// addFieldNames adds the names of the fields of a struct, and of the structs that it embeds.
func addFieldNames(names map[string]bool, t types.Type) {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		t = pointer.Elem()
	}
	s, ok := t.Underlying().(*types.Struct)
	if !ok {
		return
	}
	for field := range s.Fields() {
		seen := names[field.Name()] // a struct may embed a pointer to itself
		names[field.Name()] = true
		if field.Embedded() && !seen {
			addFieldNames(names, field.Type())
		}
	}
}
