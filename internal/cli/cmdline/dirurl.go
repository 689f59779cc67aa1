package cmdline

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/wal/api"
)

// DirURL checks a directory, which need not exist, or a bucket URL, and returns it as a URL.
func DirURL(s string) (string, error) {
	// A mistyped URL must not become a local directory.
	if hasScheme(s) {
		return s, drivers.CheckURL(s)
	}
	if info, err := os.Stat(s); err == nil && !info.IsDir() {
		return "", fmt.Errorf("%w: %s is a file; the command works with many files, so it needs a directory", api.ErrInvalid, s)
	}
	dir, err := filepath.Abs(s)
	return FileURL(dir), err
}

// FileURL names a directory as a bucket. It escapes what a URL would read otherwise: #, ? and %.
func FileURL(dir string) string {
	return (&url.URL{Scheme: "file", Path: filepath.ToSlash(dir)}).String()
}

// BucketURL returns the URL of a directory that is given as a cluster's bucket, and any other value as it is.
// A relative path must exist or begin with ./ or ../, because a cloud bucket's name without its scheme
// must not found a deployment on the local disk. Opening the bucket checks a URL, and hides its secrets.
func BucketURL(s string) (string, error) {
	if s == "" || hasScheme(s) {
		return s, nil
	}
	spelledAsPath := filepath.IsAbs(s) || strings.HasPrefix(s, "./") || strings.HasPrefix(s, "../")
	if _, err := os.Stat(s); err != nil && !spelledAsPath {
		return s, nil
	}
	return DirURL(s)
}

func hasScheme(s string) bool {
	first, _, _ := strings.Cut(s, "/")
	return strings.Contains(first, ":")
}
