//go:build !wpd_no_azure

package drivers

import (
	"context"
	"errors"
	"net/http"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/streaming"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/to"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/wpd-io/wpd/blobstore"
)

func init() {
	sdks["azblob"] = openAzure
	blobstore.RegisterSDK(azureAnswer)
	blobstore.RegisterDirectories(azureListedDirectory)
}

var _ blobstore.ListsDeleted = (*azureStore)(nil)

// azureStore is a container of Azure Blob Storage.
type azureStore struct {
	*transport
	client *container.Client
}

// Create is one Put Blob, whatever the size: gocloud would split the body into
// blocks of a buffer.
func (s *azureStore) Create(ctx context.Context, key string, parts [][]byte) error {
	ctx, sending := withBodies(ctx)
	defer sending.Wait()
	body := streaming.NopCloser(blobstore.NewPartsReader(parts))
	var res *http.Response
	_, err := s.client.NewBlockBlobClient(key).Upload(policy.WithCaptureResponse(ctx, &res), body, &blockblob.UploadOptions{
		HTTPHeaders: &blob.HTTPHeaders{BlobContentType: to.Ptr(blobstore.ContentType)},
		AccessConditions: &blob.AccessConditions{
			ModifiedAccessConditions: &blob.ModifiedAccessConditions{IfNoneMatch: to.Ptr(azcore.ETagAny)},
		},
	})
	if err != nil {
		return blobstore.ClassifyCreate(ctx, s, key, err)
	}
	return etagReceipt(res).Confirm(ctx, s, key, parts)
}

func (s *azureStore) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if _, err := httpRange(offset, length); err != nil {
		return nil, 0, err
	}
	r := blob.HTTPRange{Offset: offset, Count: max(length, 1)}
	if length > blobstore.ObjectBytesMax {
		r.Count = blob.CountToEnd
	}
	b := s.client.NewBlobClient(key)
	out, err := b.DownloadStream(ctx, &blob.DownloadStreamOptions{Range: r})
	if err != nil {
		return pastEnd(err, offset, func() (int64, error) {
			head, err := b.GetProperties(ctx, nil)
			if err != nil || head.ContentLength == nil {
				return 0, err
			}
			return *head.ContentLength, nil
		})
	}
	bodyBytes, contentRange := int64(-1), ""
	if out.ContentLength != nil {
		bodyBytes = *out.ContentLength
	}
	if out.ContentRange != nil {
		contentRange = *out.ContentRange
	}
	var version azcore.ETag
	if out.ETag != nil {
		version = *out.ETag
	}
	if err := checkRead(out.Body, contentRange, string(version)); err != nil {
		return nil, 0, err
	}
	return readBody(ctx, out.Body, contentRange, bodyBytes, offset, length)
}

func (s *azureStore) Delete(ctx context.Context, key string) error {
	_, err := s.client.NewBlobClient(key).Delete(ctx, nil)
	return blobstore.ClassifyObject(err)
}

// Close ends the connections.
func (s *azureStore) Close() error {
	s.close()
	return nil
}

func (s *azureStore) KeptDeleted(ctx context.Context, deleted string) (string, error) {
	options := &container.ListBlobsFlatOptions{Prefix: &deleted, Include: container.ListBlobsInclude{Deleted: true, Versions: true}}
	for pager := s.client.NewListBlobsFlatPager(options); pager.More(); {
		switch page, err := pager.NextPage(ctx); {
		case err != nil:
			return "", blobstore.Classify(err)
		case page.Segment == nil || len(page.Segment.BlobItems) == 0:
		case page.Segment.BlobItems[0].VersionID != nil:
			return "versioning is enabled", nil
		default:
			return "soft delete is enabled", nil
		}
	}
	return "", nil
}

// azureAnswer finds the store's response in an error of the SDK.
func azureAnswer(err error) (blobstore.Answer, bool) {
	e, ok := errors.AsType[*azcore.ResponseError](err)
	if !ok {
		return blobstore.Answer{}, false
	}
	a := blobstore.Answer{Status: e.StatusCode, Code: e.ErrorCode}
	if e.RawResponse != nil {
		a.Header = e.RawResponse.Header
	}
	return a, true
}
