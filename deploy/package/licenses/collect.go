package main

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	legalFile     = regexp.MustCompile(`(?i)^(?:(?:un)?licen[sc]e|copying|(notice|patents|copyright))(?:[-._].*)?$`)
	scriptHeading = regexp.MustCompile(`(?m)^## (\S+) - (\S+).*$`)
)

func standardLibrary(root string) (component, error) {
	lines, err := goCommand(root, nil, "env", "GOROOT", "GOVERSION")
	if err != nil {
		return component{}, err
	}
	files, err := legalFiles(lines[0], ".")
	if err == nil && !slices.ContainsFunc(files, func(f file) bool { return !f.notice }) {
		files, err = legalFiles(filepath.Dir(lines[0]), ".") // Homebrew moves them one level up
	}
	return component{"Go (runtime and standard library)", lines[1], files}, err
}

// linkedModules returns the modules that cmd/wpd links on any of the platforms. A module may hold
// copied code with its own license, so each directory from a linked package up to the module's root counts.
func linkedModules(root string, platforms []string) ([]component, error) {
	const format = `{{with .Module}}{{if not .Main}}{{.Path}}	{{.Version}}	{{.Dir}}	{{$.Dir}}{{end}}{{end}}`
	modules := make(map[string]*component)
	seen := make(map[string]bool)
	for _, platform := range platforms {
		goos, goarch, _ := strings.Cut(platform, "/")
		lines, err := goCommand(root, []string{"CGO_ENABLED=0", "GOOS=" + goos, "GOARCH=" + goarch}, "list", "-deps", "-f", format, "./cmd/wpd")
		if err != nil {
			return nil, err
		}
		for _, line := range lines {
			fields := strings.Split(line, "\t")
			if len(fields) != 4 {
				return nil, fmt.Errorf("go list printed %q, want a module, a version and two directories", line)
			}
			name, version, moduleDir, packageDir := fields[0], fields[1], fields[2], fields[3]
			if modules[name] == nil {
				modules[name] = &component{name: name, version: version}
			}
			dir, err := filepath.Rel(moduleDir, packageDir)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			for ; !seen[name+" "+dir]; dir = filepath.Dir(dir) { // ends at ".", which is its own parent
				seen[name+" "+dir] = true
				files, err := legalFiles(moduleDir, dir)
				if err != nil {
					return nil, err
				}
				modules[name].files = append(modules[name].files, files...)
			}
		}
	}
	var sorted []component
	for _, name := range slices.Sorted(maps.Keys(modules)) {
		sorted = append(sorted, *modules[name])
	}
	return sorted, nil
}

// legalFiles reads the licenses and notices in the directory dir below root.
func legalFiles(root, dir string) ([]file, error) {
	entries, err := os.ReadDir(filepath.Join(root, dir))
	if err != nil {
		return nil, err
	}
	var files []file
	for _, entry := range entries {
		match := legalFile.FindStringSubmatch(entry.Name())
		if match == nil || entry.IsDir() || filepath.Ext(entry.Name()) == ".go" {
			continue
		}
		name := filepath.Join(dir, entry.Name())
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return nil, err
		}
		files = append(files, file{name, string(text), match[1] != ""})
	}
	return files, nil
}

// bundledScripts reads the list of npm packages that the console's build writes.
func bundledScripts(path string) ([]component, error) {
	list, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	texts := scriptHeading.Split(string(list), -1)
	var packages []component
	for i, heading := range scriptHeading.FindAllStringSubmatch(string(list), -1) {
		packages = append(packages, component{heading[1] + " (npm)", heading[2], []file{{name: "LICENSE", text: texts[i+1]}}})
	}
	if len(packages) == 0 {
		return nil, fmt.Errorf(`%s has no line such as "## NAME - 1.2.3"`, path)
	}
	return packages, nil
}

func goCommand(dir string, env []string, args ...string) (lines []string, err error) {
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s go %s: %w", strings.Join(env, " "), args[0], err)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }), nil
}
