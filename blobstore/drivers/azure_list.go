//go:build !wpd_no_azure

package drivers

import (
	"context"
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"gocloud.dev/blob"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/storecall"
)

// List asks the service to start at after. A server may ignore or refuse that; then
// the earlier keys are read and dropped, and each page of them yields an empty key.
func (s *azureStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		options := &container.ListBlobsFlatOptions{Prefix: &prefix, Include: container.ListBlobsInclude{Metadata: true}}
		if after > prefix && strings.HasPrefix(after, prefix) { // it must lie within the prefix
			options.StartFrom = &after
		}
		for more := true; more; {
			page, err := s.client.NewListBlobsFlatPager(options).NextPage(ctx)
			if a, ok := blobstore.AnswerOf(err); ok && a.Status == http.StatusBadRequest && options.StartFrom != nil {
				options.StartFrom = nil
				continue
			}
			if err == nil && page.Segment == nil && page.ContainerName == nil {
				err = errNoListing
			}
			if err == nil && options.Marker != nil && page.NextMarker != nil && *page.NextMarker == *options.Marker {
				err = errSamePage
			}
			if err != nil {
				yield("", blobstore.Classify(err))
				return
			}
			options.Marker, more = page.NextMarker, page.NextMarker != nil && *page.NextMarker != ""
			keys := azureKeys(ctx, page.Segment, after)
			if len(keys) == 0 && more {
				keys = []string{""}
			}
			for _, key := range keys {
				if !yield(key, nil) {
					return
				}
			}
		}
	}
}

// azureKeys returns the keys of a page's objects that are greater than after.
//
// A hierarchical namespace lists a/b before a-b, so the page is sorted. wpd's own keys
// have the same order either way; if others are out of order across two pages,
// Bucket.List fails.
func azureKeys(ctx context.Context, page *container.BlobFlatListSegment, after string) (keys []string) {
	if page == nil {
		return nil
	}
	for _, item := range page.BlobItems {
		if item.Name != nil && *item.Name > after && !azureDirectory(item) {
			keys = append(keys, *item.Name)
			if p := item.Properties; p != nil && p.ContentLength != nil {
				storecall.TellSize(ctx, *item.Name, *p.ContentLength)
			}
		}
	}
	slices.Sort(keys)
	return keys
}

// azureDirectory reports whether a listed blob is a directory of a hierarchical
// namespace, or the marker that file system drivers store for one in a flat namespace.
func azureDirectory(item *container.BlobItem) bool {
	if p := item.Properties; p != nil && p.ResourceType != nil {
		return *p.ResourceType == "directory"
	}
	for name, value := range item.Metadata {
		if strings.EqualFold(name, "hdi_isfolder") && value != nil && strings.EqualFold(*value, "true") {
			return true
		}
	}
	return false
}

// azureListedDirectory reports whether gocloud's driver has listed a directory as an object.
func azureListedDirectory(obj *blob.ListObject) bool {
	item := new(container.BlobItem)
	return obj.As(item) && azureDirectory(item)
}
