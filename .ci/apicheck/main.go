// Command apicheck lists the incompatible changes between two versions of a Go module.
//
//	apicheck OLD_DIR NEW_DIR
//
// It uses the apidiff library. The apidiff command compares one package at a time and
// identifies a type from another package by its name alone. So it rejects a type that
// moved and left an alias, and it misses changes to an internal type behind an alias.
// This command gives apidiff each version as one package, which solves both.
//
// It is a module of its own to keep its dependencies out of wpd's go.mod.
package main

import (
	"errors"
	"fmt"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: apicheck OLD_DIR NEW_DIR")
		os.Exit(2)
	}
	breaks, err := compare(os.Args[1], os.Args[2])
	if err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(2)
	}
	if len(breaks) > 0 {
		fmt.Printf("incompatible changes (see docs/internals/compatibility.md):\n  %s\n", strings.Join(breaks, "\n  "))
		os.Exit(1)
	}
	fmt.Println("no incompatible change")
}

// exported starts the merged name of every exported name of an importable package.
// apidiff compares the names that start with a capital, and all types they refer to.
const exported = "Exported:"

var addedCall = regexp.MustCompile(`^rpc/wpdpb/\w+\.\w+Client\.\w+: added$`)

// allowed reports the two changes that are no break: a method added to a generated gRPC
// client interface, and a rise of the constant that names the highest feature level.
func allowed(change string) bool {
	var from, to int
	if _, err := fmt.Sscanf(change, "fsm.FeatureLevel: value changed from %d to %d", &from, &to); err == nil {
		return to > from
	}
	return addedCall.MatchString(change)
}

// compare returns the incompatible changes, sorted.
func compare(oldDir, newDir string) ([]string, error) {
	before, oldPaths, err := load(oldDir)
	if err != nil {
		return nil, err
	}
	after, newPaths, err := load(newDir)
	if err != nil {
		return nil, err
	}
	var breaks []string
	for _, path := range oldPaths {
		if !slices.Contains(newPaths, path) {
			breaks = append(breaks, "package "+path+": removed")
		}
	}
	// A method keeps its own package, which apidiff prints before the merged name.
	noise := regexp.MustCompile(`^\./[\w/]+\.|` + regexp.QuoteMeta(before.Path()+".") + `|` + exported)
	for _, change := range apidiff.Changes(before, after).Changes {
		message := noise.ReplaceAllString(change.Message, "")
		if !change.Compatible && !allowed(message) {
			breaks = append(breaks, message)
		}
	}
	slices.Sort(breaks)
	return slices.Compact(breaks), nil
}

// load merges the packages of the module in dir into one. It also returns the paths
// of the importable ones.
func load(dir string) (merged *types.Package, importable []string, err error) {
	mode := packages.NeedName | packages.NeedFiles | packages.NeedTypes | packages.NeedModule
	all, err := packages.Load(&packages.Config{Dir: dir, Mode: mode}, "./...")
	switch {
	case err != nil:
		return nil, nil, fmt.Errorf("load %s: %w", dir, err)
	case packages.PrintErrors(all) > 0:
		return nil, nil, fmt.Errorf("the module in %s does not compile", dir)
	case len(all) == 0:
		return nil, nil, errors.New("no Go packages in " + dir)
	}
	module := all[0].Module.Path
	merged = types.NewPackage(module, "merged")
	for _, p := range all {
		onlyTests := len(p.GoFiles) == 0
		if p.Name == "main" || onlyTests {
			continue
		}
		path, below := strings.CutPrefix(p.PkgPath, module+"/")
		if !below {
			path = p.Name
		}
		public := !slices.Contains(strings.Split(path, "/"), "internal")
		if public {
			importable = append(importable, path)
		}
		for _, name := range p.Types.Scope().Names() {
			object := p.Types.Scope().Lookup(name)
			name = path + "." + name
			if public && object.Exported() {
				name = exported + name
			}
			merged.Scope().Insert(move(object, merged, name))
		}
	}
	return merged, importable, nil
}

// move returns the object under a new name in package to.
func move(object types.Object, to *types.Package, name string) types.Object {
	switch o := object.(type) {
	case *types.TypeName:
		// In place, because the named type points back to this object.
		*o = *types.NewTypeName(o.Pos(), to, name, o.Type())
		return o
	case *types.Const:
		return types.NewConst(o.Pos(), to, name, o.Type(), o.Val())
	case *types.Func:
		return types.NewFunc(o.Pos(), to, name, o.Signature())
	default:
		return types.NewVar(o.Pos(), to, name, o.Type())
	}
}
