package blobstore

import (
	"context"
	"log/slog"
	"net/url"

	"gocloud.dev/blob"

	"github.com/wpd-io/wpd/internal/base/buildtags"
)

// sdk is all that the rest of the package needs of one cloud's SDK.
type sdk struct {
	// open opens a store with wpd's own client. gocloud's openers leave the SDKs' retries on. Those ignore wpd's
	// deadlines, and a create that they send twice looks like a conflict with another writer.
	open func(context.Context, *url.URL, *slog.Logger) (Raw, error)
	// answer finds the store's response in an error of this SDK.
	answer func(error) (answer, bool)
	// isDirectory reports whether gocloud's driver has listed a directory as an object. It may be nil.
	isDirectory func(*blob.ListObject) bool
}

// sdks holds the SDKs that the program links, by URL scheme. Only init functions add to it.
var sdks = make(map[string]sdk)

// sdkTags holds the build tag that leaves out each SDK, by URL scheme.
var sdkTags = map[string]buildtags.Tag{"s3": buildtags.NoS3, "gs": buildtags.NoGCS, "azblob": buildtags.NoAzure}

// checkLinked refuses the scheme of a cloud whose SDK is left out.
func checkLinked(scheme string) error {
	if _, linked := sdks[scheme]; !linked {
		return sdkTags[scheme].Refuse(scheme + "://")
	}
	return nil
}

// sdkAnswer asks each SDK for the answer in an error.
func sdkAnswer(err error) (answer, bool) {
	for _, s := range sdks {
		if a, ok := s.answer(err); ok {
			return a, true
		}
	}
	return answer{}, false
}

// isDirectory asks each SDK whether a listed object is a directory.
func isDirectory(obj *blob.ListObject) bool {
	for _, s := range sdks {
		if s.isDirectory != nil && s.isDirectory(obj) {
			return true
		}
	}
	return false
}
