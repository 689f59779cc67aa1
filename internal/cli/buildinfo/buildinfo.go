package buildinfo

import (
	"cmp"
	"runtime"
	"runtime/debug"
)

// Info is what this binary was built from.
type Info struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // there were changes beyond the commit
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// version is set by deploy/package/build with -ldflags -X, so that a binary reports its package's version.
var version string

// Read returns what the Go toolchain recorded in this binary.
func Read() Info {
	v := Info{Version: "(devel)", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	v.Version = cmp.Or(version, info.Main.Version, v.Version)
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Commit = s.Value
		case "vcs.modified":
			v.Modified = s.Value == "true"
		}
	}
	return v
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
