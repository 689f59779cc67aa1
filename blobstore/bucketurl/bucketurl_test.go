package bucketurl_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/fragment"
)

// pairParser returns a parser of two URLs with a space between them. D stands for a directory, which has a link to
// itself, and a cluster's bucket b with its copy.
func pairParser(t *testing.T) func(pair string) (a, b bucketurl.URL) {
	dir := t.TempDir()
	require.NoError(t, os.Symlink(dir, filepath.Join(dir, "link")))
	for _, bucket := range []string{"b", "copy"} {
		key := filepath.Join(dir, bucket, fragment.ClusterKey)
		require.NoError(t, os.MkdirAll(filepath.Dir(key), 0o700))
		require.NoError(t, os.WriteFile(key, nil, 0o600))
	}
	return func(pair string) (_, _ bucketurl.URL) {
		a, b, _ := strings.Cut(pair, " ")
		return bucketurl.Parse(strings.Replace(a, "D", dir, 1)), bucketurl.Parse(strings.Replace(b, "D", dir, 1))
	}
}

func TestEquality(t *testing.T) {
	parse := pairParser(t)
	for pair, want := range map[string]struct{ equal, resolved bool }{
		"file://D/b file://localhostD/./x/../b/":               {true, true},
		"file://D/b file://D?prefix=b/":                        {true, true},
		"file://D/new file://D/link/new":                       {false, true},
		"file://D/b file://D/copy":                             {},
		"s3://b?region=r&prefix=p/ s3://b/?prefix=p/&region=r": {true, true},
		"s3://b?endpoint=http://a s3://b?endpoint=http://a/":   {true, true},
		"s3://b?endpoint=http://a s3://b":                      {},
		"s3://b?profile=a s3://b?profile=b":                    {},
		"s3://b s3://b?prefix=p/":                              {},
		"s3://b gs://b":                                        {},
		"s3://%a s3://%a":                                      {true, true},
		"s3://%a s3://%b":                                      {},
	} {
		a, b := parse(pair)
		assert.Equal(t, want.equal, a == b, pair)
		assert.Equal(t, want.resolved, a.Resolved() == b.Resolved(), pair)
	}
}

func TestOverlap(t *testing.T) {
	parse := pairParser(t)
	for pair, want := range map[string]struct{ may, does bool }{
		"file://D/b file://D/b/keys":                                {true, true},
		"file://D/b file://D/link/b/":                               {true, true},
		"file://D/b file://D/b2":                                    {},
		"file://D?prefix=b/ file://D/b/keys":                        {true, true},
		"file://D?prefix=b/ file://D?prefix=keys/":                  {},
		"s3://b?region=x s3://b?prefix=keys/&region=x":              {true, true},
		"s3://b s3://b?prefix=keys/&region=x":                       {true, false},
		"s3://b?prefix=wal/ s3://b?prefix=keys/":                    {},
		"s3://b?endpoint=http://a s3://b":                           {true, false},
		"s3://b?endpoint=http://a s3://b?endpoint=http://a/":        {true, true},
		"s3://b?endpoint=http://a s3://b?endpoint=http://two":       {},
		"azblob://b?storage_account=a azblob://b":                   {true, false},
		"azblob://b?storage_account=a azblob://b?storage_account=b": {},
		"s3://b s3://keys":                                          {},
		"s3://b gs://b":                                             {},
		"mem:// mem://":                                             {},
		" ":                                                         {},
	} {
		a, b := parse(pair)
		assert.Equal(t, want.may, a.MayOverlap(b), pair)
		assert.Equal(t, want.may, b.MayOverlap(a), pair)
		assert.Equal(t, want.does, a.Overlaps(b), pair)
		assert.Equal(t, want.does, b.Overlaps(a), pair)
	}
}

func TestCopyContinuesNoBucket(t *testing.T) {
	parse := pairParser(t)
	for pair, want := range map[string]struct{ afterRecovery, withoutRecovery bool }{
		"file://D/b file://D/link/b":                          {true, true},
		"file://D/b file://D/copy":                            {},
		"file://D/moved file://D/b":                           {false, true},
		"s3://b?region=a s3://b?region=b":                     {true, true},
		"s3://b?endpoint=http://a s3://b?endpoint=http://a/":  {true, true},
		"s3://b?endpoint=http://a s3://b?endpoint=http://two": {false, true},
		"s3://b?endpoint=http://a s3://b":                     {false, true},
		"azblob://b?storage_account=a azblob://b":             {false, true},
		"s3://b s3://b?prefix=copy/":                          {},
		"s3://b s3://copy":                                    {},
		"s3://b gs://b":                                       {},
		"s3://%a s3://%b":                                     {},
		" ":                                                   {true, true}, // a program's own store has no URL
	} {
		earlier, later := parse(pair)
		assert.Equal(t, want.afterRecovery, later.Continues(earlier, false), pair)
		assert.Equal(t, want.withoutRecovery, later.Continues(earlier, true), pair)
	}
}
