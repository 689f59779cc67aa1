package drivers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"
	"strings"

	"gocloud.dev/blob/memblob"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/filebucket"
)

// ErrURL is wrapped by errors of [Open] for URLs that can't be used.
var ErrURL = errors.New("bad bucket URL")

// Open opens the bucket that a URL names:
//
//	file:///var/lib/wpd/bucket    a directory; made if missing
//	s3://NAME?region=…            also endpoint=, use_path_style=, …
//	gs://NAME
//	azblob://CONTAINER
//	mem://                        in memory, a new one each time, for tests
//
// Any other scheme opens if the program has registered it with gocloud's
// blob.DefaultURLMux; see [blobstore.FromGoCloud] for what the driver must do.
//
// With ?prefix=a/b/ all keys live under that prefix, which must end in "/". The
// other parameters and the credentials are those of gocloud.dev/blob; unknown
// ones are refused. (rate_limiter_capacity has no effect: it is for retries of the
// SDK, and there are none.) A bucket in a cloud must exist. Open talks to file
// systems, and to clouds only as far as credentials need it: use Bucket.Probe
// to find out whether a bucket works.
//
// A directory bucket (S3 Express One Zone) opens, but refuses Probe and List, because
// its listings are not sorted. It can serve only as a node's journal bucket.
//
// The build tags wpd_no_s3, wpd_no_gcs and wpd_no_azure each leave out one cloud's SDK.
// The error for a URL of that cloud is then an errors.ErrUnsupported too.
func Open(ctx context.Context, rawURL string, opts blobstore.Options) (*blobstore.Bucket, error) {
	u, prefix, shown, err := parseURL(rawURL)
	if err != nil {
		return nil, err
	}
	defaults := blobstore.OpenDefaultsOf(ctx)
	opts.Logger = cmp.Or(opts.Logger, defaults.Logger, slog.New(slog.DiscardHandler))
	raw, err := openRaw(ctx, u, opts)
	if err != nil {
		return nil, fmt.Errorf("open bucket %s: %w", shown, withQueryAdvice(err, rawURL))
	}
	if advice := queryAdvice(rawURL); advice != "" {
		opts.Logger.Warn(advice, "bucket", shown)
	}
	place := blobstore.Place{URL: shown, Prefix: prefix, Local: u.Scheme == "file" || u.Scheme == "mem", Unsorted: isDirectoryBucket(u)}
	if defaults.Wrap != nil {
		raw = defaults.Wrap(raw)
	}
	return blobstore.NewAt(raw, place, opts), nil
}

// takePrefix removes the parameter prefix from the URL and returns it.
func takePrefix(u *url.URL) (string, error) {
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return "", err
	}
	if n := len(q["prefix"]); n > 1 {
		return "", fmt.Errorf("prefix is given %d times", n)
	}
	prefix := q.Get("prefix")
	q.Del("prefix")
	u.RawQuery = q.Encode()
	if prefix == "" {
		return "", nil
	}
	dir, ok := strings.CutSuffix(prefix, "/")
	if !ok {
		return "", fmt.Errorf("prefix %q does not end with a slash", prefix)
	}
	return prefix, filebucket.CheckKey(dir)
}

// openRaw opens a URL that checkForm has accepted.
func openRaw(ctx context.Context, u *url.URL, opts blobstore.Options) (blobstore.Raw, error) {
	switch u.Scheme {
	case "file": // without gocloud, which adds a copy of every object and opens every file that it lists
		if opts.ReadOnly {
			return filebucket.OpenReadOnly(filepath.FromSlash(u.Path))
		}
		return filebucket.Open(filepath.FromSlash(u.Path))
	case "mem":
		return blobstore.ReliableRaw(memblob.OpenBucket(&memblob.Options{NoMD5: true})), nil
	case "s3", "gs", "azblob":
		return sdks[u.Scheme](ctx, u, opts.Logger)
	}
	return openRegistered(ctx, u)
}
