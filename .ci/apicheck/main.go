// Command apicheck lists the incompatible changes between two versions of a Go module.
//
//	apicheck OLD_DIR NEW_DIR [ALLOW_LIST]
//
// With ALLOW_LIST, it also reports the new exports of the packages that are not for
// applications, unless that file lists them.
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
	if len(os.Args) != 3 && len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: apicheck OLD_DIR NEW_DIR [ALLOW_LIST]")
		os.Exit(2)
	}
	allowList := ""
	if len(os.Args) == 4 {
		allowList = os.Args[3]
	}
	report, err := check(os.Args[1], os.Args[2], allowList)
	if err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(2)
	}
	if report != "" {
		fmt.Print(report)
		os.Exit(1)
	}
	fmt.Println("no incompatible change")
}

// check returns what is wrong with the new version, or "". Without an allow-list it ignores new exports.
func check(oldDir, newDir, allowList string) (string, error) {
	before, err := load(oldDir)
	if err != nil {
		return "", err
	}
	after, err := load(newDir)
	if err != nil {
		return "", err
	}
	report := section("incompatible changes (see docs/internals/compatibility.md):", compare(before, after))
	if allowList == "" {
		return report, nil
	}
	additions, err := checkAdditions(before, after, allowList)
	return report + additions, err
}

// section formats a list under its heading. An empty list gives "".
func section(heading string, lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return heading + "\n  " + strings.Join(lines, "\n  ") + "\n"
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
func compare(before, after *version) []string {
	var breaks []string
	for _, path := range before.importable {
		if !slices.Contains(after.importable, path) {
			breaks = append(breaks, "package "+path+": removed")
		}
	}
	// A method keeps its own package, which apidiff prints before the merged name.
	noise := regexp.MustCompile(`^\./[\w/]+\.|` + regexp.QuoteMeta(before.merged.Path()+".") + `|` + exported)
	for _, change := range apidiff.Changes(before.merged, after.merged).Changes {
		message := noise.ReplaceAllString(change.Message, "")
		if !change.Compatible && !allowed(message) {
			breaks = append(breaks, message)
		}
	}
	slices.Sort(breaks)
	return slices.Compact(breaks)
}

// version is the API of one version of the module.
type version struct {
	merged     *types.Package // all packages as one
	importable []string       // the paths of the importable packages
	exports    []export       // of the importable packages
}

// load reads the module in dir.
func load(dir string) (*version, error) {
	mode := packages.NeedName | packages.NeedFiles | packages.NeedTypes | packages.NeedModule
	all, err := packages.Load(&packages.Config{Dir: dir, Mode: mode}, "./...")
	switch {
	case err != nil:
		return nil, fmt.Errorf("load %s: %w", dir, err)
	case packages.PrintErrors(all) > 0:
		return nil, fmt.Errorf("the module in %s does not compile", dir)
	case len(all) == 0:
		return nil, errors.New("no Go packages in " + dir)
	}
	module := all[0].Module.Path
	v := &version{merged: types.NewPackage(module, "merged")}
	for _, p := range all {
		onlyTests := len(p.GoFiles) == 0
		if p.Name == "main" || onlyTests {
			continue
		}
		path, below := strings.CutPrefix(p.PkgPath, module+"/")
		if !below {
			path = p.Name
		}
		public := !isInternal(path)
		if public {
			exports, err := exportsOf(p, path)
			if err != nil {
				return nil, err
			}
			v.importable = append(v.importable, path)
			v.exports = append(v.exports, exports...)
		}
		for _, name := range p.Types.Scope().Names() {
			object := p.Types.Scope().Lookup(name)
			name = path + "." + name
			if public && object.Exported() {
				name = exported + name
			}
			v.merged.Scope().Insert(move(object, v.merged, name))
		}
	}
	return v, nil
}

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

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
