// Package dirurl lets a command take a directory in place of a bucket's URL.
package dirurl

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/wal/api"
)

// Parse checks a directory, which need not exist, or a bucket URL, and returns it as a URL.
func Parse(s string) (string, error) {
	// A mistyped URL must not become a local directory.
	if first, _, _ := strings.Cut(s, "/"); strings.Contains(first, ":") {
		return s, blobstore.CheckURL(s)
	}
	if info, err := os.Stat(s); err == nil && !info.IsDir() {
		return "", fmt.Errorf("%w: %s is a file; the command works with many files, so it needs a directory", api.ErrInvalid, s)
	}
	dir, err := filepath.Abs(s)
	return (&url.URL{Scheme: "file", Path: filepath.ToSlash(dir)}).String(), err
}
