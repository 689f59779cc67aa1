// Command licenses prints the licenses and notices of all foreign code in the wpd binary:
// Go's standard library, the linked modules, and the JavaScript of the console.
//
//	licenses REPOSITORY OS/ARCH...
//
// It fails if a license is missing, unknown, or neither permissive nor MPL-2.0.
// It is a module of its own, so that wpd does not depend on the license scanner.
package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/google/licensecheck"
)

var allowed = []string{"0BSD", "Apache-2.0", "BSD-2-Clause", "BSD-3-Clause", "CC0-1.0", "ISC", "MIT", "MIT-0", "MPL-2.0", "Unlicense", "Zlib"}

// unknownMax is the number of bytes of a license file that may belong to no known license.
// It leaves room for titles and copyright lines, but not for a paragraph of further terms.
const unknownMax = 400

// reviewed has the SHA-256 of the license files whose unknown text has been read, and adds no terms.
var reviewed = []string{
	"ff2fe52b8dfd2574c6ea7f0c407948c857f62672c2a3a9a17083ee10af8067ef", // arrow-go names the origins of three files
}

// A component is a Go module, an npm package or Go itself.
type component struct {
	name, version string
	files         []file
}

type file struct {
	name, text string
	notice     bool // it is reproduced, but is no license
}

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: licenses REPOSITORY OS/ARCH...")
		os.Exit(2)
	}
	if err := run(os.Stdout, os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "licenses:", err)
		os.Exit(1)
	}
}

func run(w io.Writer, root string, platforms []string) error {
	std, err := standardLibrary(root)
	if err != nil {
		return err
	}
	modules, err := linkedModules(root, platforms)
	if err != nil {
		return err
	}
	scripts, err := bundledScripts(filepath.Join(root, "internal/frontend/console/dist/LICENSES.txt"))
	if err != nil {
		return err
	}
	return report(w, slices.Concat([]component{std}, modules, scripts))
}

// licenses returns the SPDX names of the licenses of c, or an error if wpd may not use c.
func (c component) licenses() ([]string, error) {
	var ids []string
	for _, f := range c.files {
		if f.notice {
			continue
		}
		known := 0
		for _, m := range licensecheck.Scan([]byte(f.text)).Match {
			if !slices.Contains(allowed, m.ID) {
				return nil, fmt.Errorf("%s: %s has the license %s; allowed are %s", c.name, f.name, m.ID, strings.Join(allowed, ", "))
			}
			ids = append(ids, m.ID)
			known += m.End - m.Start
		}
		unknown := len(f.text) - known
		isReviewed := slices.Contains(reviewed, fmt.Sprintf("%x", sha256.Sum256([]byte(f.text))))
		if known == 0 || unknown > unknownMax && !isReviewed {
			return nil, fmt.Errorf("%s: %d bytes of %s belong to no known license", c.name, unknown, f.name)
		}
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("%s has no license file", c.name)
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// report writes a table of the components, and then each distinct text once.
func report(w io.Writer, components []component) error {
	var (
		out   strings.Builder
		errs  []error
		texts []string
		users = make(map[string][]string) // by text
	)
	out.WriteString(`wpd contains the following software of others, unchanged. The licenses and notices follow the table.
To get the source of a Go module, run "go mod download -json NAME@VERSION"; for an npm package, "npm pack NAME@VERSION".

`)
	table := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	for _, c := range components {
		ids, err := c.licenses()
		errs = append(errs, err)
		fmt.Fprintf(table, "%s\t%s\t%s\n", c.name, c.version, strings.Join(ids, ", "))
		for _, f := range c.files {
			text := strings.Trim(f.text, "\r\n")
			if users[text] == nil {
				texts = append(texts, text)
			}
			users[text] = append(users[text], c.name+": "+f.name)
		}
	}
	if err := errors.Join(append(errs, table.Flush())...); err != nil {
		return err
	}
	rule := strings.Repeat("=", 80)
	for _, text := range texts {
		fmt.Fprintf(&out, "\n%s\n%s\n%s\n\n%s\n", rule, strings.Join(users[text], "\n"), rule, text)
	}
	_, err := io.WriteString(w, out.String())
	return err
}
