package release

import (
	"cmp"
	"regexp"
	"runtime"
	"runtime/debug"
)

// Build is what this binary was built from.
type Build struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // there were changes beyond the commit
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// version replaces the source's version. "make dist VERSION=..." sets it with -ldflags -X.
var version string

// ReadBuild returns the version of this binary, and what the Go toolchain recorded in it.
func ReadBuild() Build {
	v := Build{Version: cmp.Or(version, Version), Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if build, ok := debug.ReadBuildInfo(); ok {
		v.Commit, v.Modified = commitOf(build)
	}
	return v
}

// commitOf returns the commit of a build, or "" if Go has recorded none.
func commitOf(build *debug.BuildInfo) (commit string, modified bool) {
	// "go install MODULE@COMMIT" records the commit only in the module's pseudo-version.
	if match := regexp.MustCompile(`\d{14}-([0-9a-f]{12})$`).FindStringSubmatch(build.Main.Version); match != nil {
		commit = match[1]
	}
	for _, s := range build.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value
		case "vcs.modified":
			modified = s.Value == "true"
		}
	}
	return commit, modified
}

// CommitText describes the commit of a build, for people.
func CommitText(commit string, modified bool) string {
	switch {
	case commit == "":
		return "commit unknown"
	case modified:
		return commit + " and changes"
	}
	return commit
}
