package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	depLicense    = "dep/LICENSE"
	scriptLicense = "internal/frontend/console/dist/LICENSES.txt"
	gpl           = `This program is free software: you can redistribute it and/or modify it under the terms of the
GNU General Public License as published by the Free Software Foundation, either version 3 of the License, or
(at your option) any later version.`
)

// repository writes a program that links one module, whose package mac is linked only on macOS.
// A change with an empty text leaves its file out.
func repository(t *testing.T, changes map[string]string) string {
	files := map[string]string{
		"go.mod":               "module example.com/app\ngo 1.26\nrequire example.com/dep v1.2.3\nreplace example.com/dep => ./dep\n",
		"cmd/wpd/main.go":      "package main\nimport _ \"example.com/dep/a/b\"\nfunc main() {}\n",
		"cmd/wpd/os_darwin.go": "package main\nimport _ \"example.com/dep/mac\"\n",
		"dep/go.mod":           "module example.com/dep\n",
		"dep/a/b/b.go":         "package b\n",
		"dep/a/b/license.go":   "package b\n",
		"dep/a/NOTICE.txt":     "Made by the authors of dep.",
		"dep/mac/mac.go":       "package mac\n",
		"dep/mac/COPYING":      gpl,
		"dep/unused/LICENSE":   gpl,
		depLicense:             apache(t),
		scriptLicense:          "# Licenses\n\n## @a/chart - 4.5.6 (Apache-2.0)\n\n" + apache(t),
	}
	for name, text := range changes {
		files[name] = text
	}
	root := t.TempDir()
	for name, text := range files {
		if text == "" {
			continue
		}
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func apache(t *testing.T) string {
	text, err := os.ReadFile("../../../LICENSE")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestReport(t *testing.T) {
	var out strings.Builder
	if err := run(&out, repository(t, nil), []string{"linux/amd64"}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`\nGo \(runtime and standard library\) +go\S+ +BSD-3-Clause\n`,
		`\nexample.com/dep +v1.2.3 +Apache-2.0\n`,
		`\n@a/chart \(npm\) +4.5.6 +Apache-2.0\n`,
		`\nexample.com/dep: a/NOTICE.txt\n=+\n\nMade by the authors of dep.\n`,
		`\nexample.com/dep: LICENSE\n@a/chart \(npm\): LICENSE\n=+\n\n\s*Apache License`,
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("the report lacks %s", want)
		}
	}
}

func TestRefused(t *testing.T) {
	terms := strings.Repeat("You may not sell this software or offer it as a service. ", 10)
	for _, c := range []struct{ name, platform, file, text, want string }{
		{"copyleft", "linux/amd64", depLicense, gpl, "example.com/dep: LICENSE has the license GPL-3.0"},
		{"copyleft on one platform", "darwin/arm64", depLicense, apache(t), "mac/COPYING has the license GPL-3.0"},
		{"copyleft script", "linux/amd64", scriptLicense, "## chart - 1.0.0\n\n" + gpl, "chart (npm): LICENSE has the license GPL-3.0"},
		{"unknown", "linux/amd64", depLicense, "All rights reserved.", "belong to no known license"},
		{"further terms", "linux/amd64", depLicense, terms + "\n\n" + apache(t), "belong to no known license"},
		{"missing", "linux/amd64", depLicense, "", "example.com/dep has no license file"},
		{"no scripts", "linux/amd64", scriptLicense, "# Licenses\n", "has no line such as"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out strings.Builder
			err := run(&out, repository(t, map[string]string{c.file: c.text}), []string{"linux/amd64", c.platform})
			if err == nil || !strings.Contains(err.Error(), c.want) || out.Len() > 0 {
				t.Errorf("got error %v and %d bytes of output, want %q and none", err, out.Len(), c.want)
			}
		})
	}
}
