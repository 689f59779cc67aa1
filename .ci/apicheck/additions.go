package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// notForApplications in a package comment freezes the package's exports.
// The tests of internal/dev/repocheck check that the right packages have it.
const notForApplications = "This package is not for applications, and stays importable only for compatibility."

// export is an exported name of a package, or an exported field or method of such a name.
type export struct {
	name   string // such as "wal.Config.Jobs"
	pkg    string // "wal"
	owner  string // "wal.Config"; empty unless it is a field or method
	frozen bool   // it must be released or allowed
}

// checkAdditions reports the new frozen exports that the allow-list lacks, and the names that it lists needlessly.
func checkAdditions(before, after *version, allowList string) (string, error) {
	listed, err := readAllowList(allowList)
	if err != nil {
		return "", err
	}
	var missing []string
	needed := make(map[string]bool)
	for _, e := range additions(before, after) {
		switch {
		case slices.Contains(listed, e.pkg+".*"):
		case slices.Contains(listed, e.name):
			needed[e.name] = true
		default:
			missing = append(missing, e.name+"  REASON")
		}
	}
	slices.Sort(missing)
	needless := slices.DeleteFunc(listed, func(name string) bool { return needed[name] || strings.HasSuffix(name, ".*") })
	add := "new exports in packages that are not for applications. Unexport them, or move them under internal/.\n" +
		"If they must stay, add these lines to " + allowList + ", each with its reason:"
	remove := "these names need no exception, for example because they are released. Remove their lines from " + allowList + ":"
	return section(add, missing) + section(remove, needless), nil
}

// additions returns the frozen exports that only the new version has. A new type stands for its fields and methods.
func additions(before, after *version) (added []export) {
	released := make(map[string]bool)
	for _, e := range before.exports {
		released[e.name] = true
	}
	for _, e := range after.exports {
		ofNewType := e.owner != "" && !released[e.owner]
		if e.frozen && !released[e.name] && !ofNewType {
			added = append(added, e)
		}
	}
	return added
}

// readAllowList returns the names of the allow-list.
func readAllowList(file string) (names []string, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(string(text), "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		if len(words) == 1 || words[1] == "REASON" {
			return nil, fmt.Errorf("%s:%d: write the reason after %s", file, i+1, words[0])
		}
		names = append(names, words[0])
	}
	return names, nil
}

// exportsOf returns the exports of an importable package, which it names by path.
func exportsOf(p *packages.Package, path string) (exports []export, err error) {
	frozen, err := isFrozen(p)
	if err != nil {
		return nil, err
	}
	for _, name := range p.Types.Scope().Names() {
		if !token.IsExported(name) {
			continue
		}
		owner := path + "." + name
		exports = append(exports, export{name: owner, pkg: path, frozen: frozen})
		typeName, ok := p.Types.Scope().Lookup(name).(*types.TypeName)
		if !ok {
			continue
		}
		for name, member := range members(typeName.Type()) {
			// A member that an alias or embedding takes from another importable package is that package's export.
			from := member.Pkg()
			own := from == p.Types || from != nil && isInternal(from.Path())
			exports = append(exports, export{name: owner + "." + name, pkg: path, owner: owner, frozen: frozen && own})
		}
	}
	return exports, nil
}

// members returns the exported fields and methods of a type by name, including the promoted ones.
func members(t types.Type) map[string]types.Object {
	all := make(map[string]types.Object)
	addFields(all, t, make(map[*types.Struct]bool))
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		if method.Obj().Exported() {
			all[method.Obj().Name()] = method.Obj()
		}
	}
	return all
}

// addFields adds the exported fields of a struct and of the structs that it embeds. An outer field hides an inner one.
func addFields(all map[string]types.Object, t types.Type, seen map[*types.Struct]bool) {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		t = pointer.Elem()
	}
	s, ok := t.Underlying().(*types.Struct)
	if !ok || seen[s] {
		return
	}
	seen[s] = true
	for field := range s.Fields() {
		if field.Embedded() {
			addFields(all, field.Type(), seen)
		}
	}
	for field := range s.Fields() {
		if field.Exported() {
			all[field.Name()] = field
		}
	}
}

// isFrozen reports whether the package comment says that the package is not for applications.
func isFrozen(p *packages.Package) (bool, error) {
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.PackageClauseOnly|parser.ParseComments)
		if err != nil {
			return false, err
		}
		unwrapped := strings.Join(strings.Fields(file.Doc.Text()), " ")
		if strings.Contains(unwrapped, notForApplications) {
			return true, nil
		}
	}
	return false, nil
}
