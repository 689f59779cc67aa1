// Package bucketurl tells a cluster's bucket from a copy of it by their URLs. It opens no bucket.
package bucketurl

import (
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// Dir returns the directory of a file:// URL, and "" for any other.
func Dir(bucketURL string) string {
	u, err := url.Parse(bucketURL)
	if err != nil || u.Scheme != "file" {
		return ""
	}
	return filepath.Join(filepath.FromSlash(u.Path), filepath.FromSlash(u.Query().Get("prefix")))
}

// IsRemote reports whether a URL names a bucket that is neither a directory nor in memory.
func IsRemote(bucketURL string) bool {
	u, err := url.Parse(bucketURL)
	return err == nil && u.Scheme != "" && u.Scheme != "file" && u.Scheme != "mem"
}

// Same reports whether a cluster still runs on the bucket that it had earlier. noRecovery says
// that it has data directories, and has not been recovered in between.
func Same(earlier, later string, noRecovery bool) bool {
	theirs, errT := url.Parse(earlier)
	mine, errM := url.Parse(later)
	if errT != nil || errM != nil || theirs.Scheme != mine.Scheme {
		return earlier == later
	}
	// Nodes may reach one bucket under several endpoints or mounts. But a copy that another tool
	// made needs a recovery, or else the nodes' own data directories.
	if mine.Scheme == "file" {
		if _, err := os.Stat(filepath.Join(Dir(earlier), fragment.ClusterKey)); err != nil {
			return noRecovery
		}
		dirA, errA := os.Stat(Dir(earlier))
		dirB, errB := os.Stat(Dir(later))
		return errA == nil && errB == nil && os.SameFile(dirA, dirB)
	}
	p, q := theirs.Query(), mine.Query()
	if theirs.Host != mine.Host || p.Get("prefix") != q.Get("prefix") {
		return false
	}
	server := func(v url.Values) string {
		return strings.TrimSuffix(v.Get("endpoint"), "/") + " " + v.Get("storage_account")
	}
	return noRecovery || server(p) == server(q)
}

// Equal reports whether two URLs differ at most in their spelling: in slashes and dots of the path, or in the order
// of the parameters. It asks no file system, so the URLs may be those of another machine.
func Equal(a, b string) bool { return a == b || normalized(a) == normalized(b) }

func normalized(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil {
		return rawURL
	}
	q := u.Query()
	if u.Scheme == "file" {
		u.Path = Dir(rawURL)
		u.Host = strings.TrimPrefix(u.Host, "localhost")
		q.Del("prefix")
	}
	plain := url.URL{Scheme: u.Scheme, Opaque: u.Opaque, Host: u.Host, Path: path.Clean("/" + u.Path), RawQuery: q.Encode()}
	return plain.String()
}

// Place returns a name of a bucket that starts the names of all prefixes inside it; "" for
// a bad URL. One store can have several names, so different ones prove nothing.
func Place(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil || u.Scheme == "" {
		return ""
	}
	q := u.Query()
	prefix := q.Get("prefix")
	if u.Scheme != "file" {
		q.Del("prefix")
		return u.Scheme + "://" + u.Host + "?" + q.Encode() + "/" + prefix
	}
	if !filepath.IsAbs(filepath.FromSlash(u.Path)) {
		return ""
	}
	// Links are resolved in the part of the path that exists.
	dir, rest := filepath.Join(filepath.FromSlash(u.Path), filepath.FromSlash(prefix)), ""
	for dir != filepath.Dir(dir) {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil {
			dir = resolved
			break
		}
		dir, rest = filepath.Dir(dir), filepath.Join(filepath.Base(dir), rest)
	}
	return "file://" + strings.TrimSuffix(filepath.ToSlash(filepath.Join(dir, rest)), "/") + "/"
}

// Below is the URL of a part of a bucket. An invalid URL stays as it is, because
// opening it gives an error that hides its secrets.
func Below(bucket, prefix string) string {
	u, err := url.Parse(bucket)
	if err != nil {
		return bucket
	}
	q := u.Query()
	q.Set("prefix", q.Get("prefix")+prefix)
	u.RawQuery = q.Encode()
	return u.String()
}
