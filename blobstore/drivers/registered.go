package drivers

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"gocloud.dev/blob"

	"github.com/wpd-io/wpd/blobstore"
)

// checkRegistered refuses a scheme that the program has not registered with gocloud.
func checkRegistered(scheme string) error {
	mux := blob.DefaultURLMux()
	if mux.ValidBucketScheme(scheme) {
		return nil
	}
	known := append(mux.BucketSchemes(), "file", "s3", "gs", "azblob", "mem")
	slices.Sort(known)
	return fmt.Errorf("unknown scheme %q: want one of %s", scheme, strings.Join(slices.Compact(known), ", "))
}

// openRegistered opens a URL whose scheme the program has registered with gocloud.
func openRegistered(ctx context.Context, u *url.URL) (blobstore.Raw, error) {
	b, err := blob.DefaultURLMux().OpenBucketURL(ctx, u)
	if err != nil {
		return nil, &redactedError{err: err, text: strings.ReplaceAll(err.Error(), u.String(), blobstore.RedactURL(u))}
	}
	return blobstore.ForeignRaw(b), nil
}

// redactedError is an opener's error without the secrets of the URL that it repeats.
type redactedError struct {
	err  error
	text string
}

func (e *redactedError) Error() string { return e.text }

func (e *redactedError) Unwrap() error { return e.err }
