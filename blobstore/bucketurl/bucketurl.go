// Package bucketurl parses the URLs of buckets, and compares the places that they name. It opens no bucket.
package bucketurl

import (
	"cmp"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// URL is a bucket's URL without its spelling, such as the slashes and dots of its path or the order of its parameters.
// Compare URLs with ==, which asks no file system and so also suits those of another machine. One bucket can have
// several URLs, so different ones prove nothing.
type URL struct {
	scheme string
	host   string // the bucket's name in a cloud
	path   string // of a directory, it includes the prefix
	prefix string
	access access
}

// access is how a cloud's bucket is reached. The environment may supply what is empty here.
type access struct {
	endpoint string
	account  string
	options  string // all other parameters
}

// Parse reports no error, because opening the bucket does. An invalid URL equals only itself, and overlaps nothing.
func Parse(rawURL string) URL {
	u, err := url.Parse(rawURL)
	if err != nil {
		return URL{host: rawURL}
	}
	query := u.Query()
	take := func(name string) string {
		value := query.Get(name)
		query.Del(name)
		return value
	}
	parsed := URL{scheme: u.Scheme, host: cmp.Or(u.Host, u.Opaque)}
	if u.Scheme == "file" {
		parsed.host = strings.TrimPrefix(parsed.host, "localhost")
		parsed.path = filepath.Join(filepath.FromSlash(u.Path), filepath.FromSlash(take("prefix")))
		return parsed
	}
	parsed.path = path.Clean("/" + u.Path)
	parsed.prefix = take("prefix")
	parsed.access.endpoint = strings.TrimSuffix(take("endpoint"), "/")
	parsed.access.account = take("storage_account")
	parsed.access.options = query.Encode()
	return parsed
}

var schemeStart = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9+.-]*:/`)

// HasScheme reports whether a text begins as a URL does. The rest may be invalid.
func HasScheme(text string) bool { return schemeStart.MatchString(text) }

// Dir returns the directory of a file:// URL, and "" for any other.
func Dir(rawURL string) string {
	u := Parse(rawURL)
	if u.scheme != "file" {
		return ""
	}
	return u.path
}

// IsRemote reports whether the bucket is neither a directory nor in memory.
func (u URL) IsRemote() bool { return u.scheme != "" && u.scheme != "file" && !u.IsMemory() }

// IsMemory reports whether the URL is mem://, which names a new bucket each time.
func (u URL) IsMemory() bool { return u.scheme == "mem" }

// Resolved follows the symbolic links in a directory's path.
func (u URL) Resolved() URL {
	if u.scheme == "file" && u.path != "" {
		u.path = localdisk.Resolve(u.path)
	}
	return u
}

// MayOverlap reports whether one bucket lies within the other. If only one URL names a server, it assumes that the
// environment gives the other the same.
func (u URL) MayOverlap(v URL) bool {
	if u.scheme != v.scheme || u.scheme == "" || u.IsMemory() {
		return false
	}
	if u.scheme == "file" {
		return localdisk.Inside(u.path, v.path) || localdisk.Inside(v.path, u.path)
	}
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	otherServer := differ(u.access.endpoint, v.access.endpoint) || differ(u.access.account, v.access.account)
	nested := strings.HasPrefix(u.prefix, v.prefix) || strings.HasPrefix(v.prefix, u.prefix)
	return u.host == v.host && nested && !otherServer
}

// Overlaps is MayOverlap without its assumption. A backup may go to a bucket of the same name at another provider.
func (u URL) Overlaps(v URL) bool { return u.access == v.access && u.MayOverlap(v) }

// Continues reports whether u is the bucket that a cluster had earlier, and not a copy of it. noRecovery says
// that the cluster has data directories, and has not been recovered in between.
//
// Nodes may reach one bucket under several endpoints or mounts. But a copy that another tool
// made needs a recovery, or else the nodes' own data directories.
func (u URL) Continues(earlier URL, noRecovery bool) bool {
	if u.scheme != earlier.scheme {
		return false
	}
	if u.scheme == "file" {
		if _, err := os.Stat(filepath.Join(earlier.path, fragment.ClusterKey)); err != nil {
			return noRecovery
		}
		dirA, errA := os.Stat(earlier.path)
		dirB, errB := os.Stat(u.path)
		return errA == nil && errB == nil && os.SameFile(dirA, dirB)
	}
	sameServer := u.access.endpoint == earlier.access.endpoint && u.access.account == earlier.access.account
	return u.host == earlier.host && u.prefix == earlier.prefix && (sameServer || noRecovery)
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
