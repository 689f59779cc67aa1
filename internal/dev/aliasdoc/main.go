// Command aliasdoc writes the fields and methods of an alias's target into the alias's doc comment,
// because go doc shows neither. Run it in the root of the module, with "go generate .".
//
// The start of such a comment is written by hand. The command replaces everything from the line
// "Its definition:" on, so change that part at the target.
package main

import (
	"bytes"
	"fmt"
	"os"
)

const modulePath = "github.com/wpd-io/wpd"

// documented lists the folders of the packages whose aliases get their definitions.
var documented = []string{".", "node"}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "aliasdoc:", err)
		os.Exit(1)
	}
}

func run() error {
	files, err := outdated(newModule(".", modulePath), documented)
	if err != nil {
		return err
	}
	for name, content := range files {
		if err := os.WriteFile(name, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// outdated returns the new content of each file that must change, by its name.
func outdated(m *module, dirs []string) (map[string][]byte, error) {
	files := make(map[string][]byte)
	for _, dir := range dirs {
		p, err := m.load(m.importPath(dir))
		if err != nil {
			return nil, err
		}
		for _, f := range p.files {
			content, err := m.rewrite(p, f)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", f.name, err)
			}
			if !bytes.Equal(content, f.source) {
				files[f.name] = content
			}
		}
	}
	return files, nil
}
