// Command versioncopies writes release.Number into the files whose format needs the version as a literal.
// Run it with go generate ./internal/base/release.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/wpd-io/wpd/internal/base/release"
)

// npmVersion leaves the versions of the library's dependencies alone.
var npmVersion = regexp.MustCompile(`("name": "@wpd-io/client",\s+"version": ")[^"]*`)

// A versionFile has copies of the version. The first group of its pattern is the text before a copy.
type versionFile struct {
	path    string
	pattern *regexp.Regexp
	copies  int
}

var files = []versionFile{
	{"deploy/helm/wpd/Chart.yaml", regexp.MustCompile(`(?m)^((?:version|appVersion): ")[^"]*`), 2},
	{"clients/python/pyproject.toml", regexp.MustCompile(`(?m)^(version = ")[^"]*`), 1},
	{"clients/typescript/package.json", npmVersion, 1},
	{"clients/typescript/package-lock.json", npmVersion, 2},
	{"examples/chat/package-lock.json", npmVersion, 1},
	{"examples/grpc/typescript/package-lock.json", npmVersion, 1},
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: versioncopies ROOT-OF-THE-MODULE")
		os.Exit(2)
	}
	if err := write(os.Args[1], release.Number); err != nil {
		fmt.Fprintln(os.Stderr, "versioncopies:", err)
		os.Exit(1)
	}
}

func write(root, number string) error {
	for _, file := range files {
		path := filepath.Join(root, file.path)
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		updated, err := file.withVersion(string(text), number)
		if err != nil {
			return err
		}
		if err := os.WriteFile(path, []byte(updated), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// withVersion returns the file's text with number in each copy. It counts the copies, so that none goes
// stale unnoticed when the file is reformatted.
func (f versionFile) withVersion(text, number string) (string, error) {
	if found := len(f.pattern.FindAllString(text, -1)); found != f.copies {
		return "", fmt.Errorf("%s has %d matches of %s, want %d", f.path, found, f.pattern, f.copies)
	}
	return f.pattern.ReplaceAllString(text, "${1}"+number), nil
}
