package drivers

import (
	"context"
	"errors"
	"log/slog"
	"net/url"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/release"
)

// errNoListing is returned for a 200 whose body is not a listing, for example a proxy's
// page. The SDKs decode that as an empty listing.
var errNoListing = errors.New("the response is not a listing; check the endpoint and any proxy")

// errSamePage ends a listing that would go on for ever, since each page counts as progress.
var errSamePage = errors.New("the store answers a listing with the page token that it was sent")

// sdk opens a store with wpd's own client. gocloud's openers leave the SDKs' retries on. Those ignore wpd's
// deadlines, and a create that they send twice looks like a conflict with another writer.
type sdk func(context.Context, *url.URL, *slog.Logger) (blobstore.Raw, error)

// sdks holds the SDKs that the program links, by URL scheme. Only init functions add to it.
var sdks = make(map[string]sdk)

// sdkTags holds the build tag that leaves out each SDK, by URL scheme.
var sdkTags = map[string]release.BuildTag{"s3": release.NoS3, "gs": release.NoGCS, "azblob": release.NoAzure}

// checkLinked refuses the scheme of a cloud whose SDK is left out.
func checkLinked(scheme string) error {
	if _, linked := sdks[scheme]; !linked {
		return sdkTags[scheme].Refuse(scheme + "://")
	}
	return nil
}
