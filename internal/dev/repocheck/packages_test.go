package repocheck

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// packageLists has two lists for each package of the module, by import path.
type packageLists struct {
	imports map[string][]string // what it imports itself
	deps    map[string][]string // all that it links
}

// goList returns the command go list. It would spend much of its short life collecting garbage.
func goList(args ...string) *exec.Cmd {
	list := exec.Command("go", append([]string{"list"}, args...)...)
	list.Dir = root
	list.Env = append(os.Environ(), "GOGC=800")
	return list
}

// listPackages runs go list once for all tests, because that takes seconds.
var listPackages = sync.OnceValues(func() (packageLists, error) {
	var stderr bytes.Buffer
	list := goList("-json=ImportPath,Imports,Deps", "./...")
	list.Stderr = &stderr
	out, err := list.Output()
	if err != nil {
		return packageLists{}, fmt.Errorf("go list: %w: %s", err, &stderr)
	}

	lists := packageLists{imports: make(map[string][]string), deps: make(map[string][]string)}
	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); {
		var p struct {
			ImportPath    string
			Imports, Deps []string
		}
		if err := packages.Decode(&p); err != nil {
			return packageLists{}, fmt.Errorf("read the output of go list: %w", err)
		}
		lists.imports[p.ImportPath] = p.Imports
		lists.deps[p.ImportPath] = p.Deps
	}
	return lists, nil
})

func importsOfAll(t *testing.T) map[string][]string {
	t.Helper()
	lists, err := listPackages()
	require.NoError(t, err)
	return lists.imports
}

func depsOfAll(t *testing.T) map[string][]string {
	t.Helper()
	lists, err := listPackages()
	require.NoError(t, err)
	return lists.deps
}
