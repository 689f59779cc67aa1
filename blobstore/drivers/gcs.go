//go:build !wpd_no_gcs

package drivers

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"

	"google.golang.org/api/googleapi"
	gcs "google.golang.org/api/storage/v1"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/storecall"
)

func init() {
	sdks["gs"] = openGCS
	blobstore.RegisterSDK(gcsAnswer)
}

var _ blobstore.TellsVersioning = (*gcsStore)(nil)

// gcsStore is a bucket of Google Cloud Storage, over its JSON API.
type gcsStore struct {
	*transport
	http    *http.Client // with credentials
	service *gcs.Service
	bucket  string
}

// Create is one simple upload, on condition that the object has no generation. The SDKs' uploads would pass the body
// through a pipe and buffers in order to prepend metadata, which wpd does not use.
func (s *gcsStore) Create(ctx context.Context, key string, parts [][]byte) error {
	ctx, sending := withBodies(ctx)
	defer sending.Wait()
	at := googleapi.ResolveRelative(s.service.BasePath, "/upload/storage/v1/b/"+url.PathEscape(s.bucket)+"/o")
	q := url.Values{"uploadType": {"media"}, "ifGenerationMatch": {"0"}, "name": {key}, "fields": {"generation"}}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, at+"?"+q.Encode(), blobstore.NewPartsReader(parts))
	if err != nil {
		return err
	}
	if req.ContentLength = blobstore.Size(parts); req.ContentLength == 0 {
		req.Body = http.NoBody // any other body of 0 bytes counts as of unknown length
	}
	req.Header.Set("Content-Type", blobstore.ContentType)
	req.Header.Set("User-Agent", agent)
	res, err := s.http.Do(req)
	if err != nil {
		return blobstore.Classify(err)
	}
	defer googleapi.CloseBody(res)
	if err := googleapi.CheckResponse(res); err != nil {
		return blobstore.ClassifyCreate(ctx, s, key, err)
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, gcsAnswerBytesMax))
	if err != nil {
		return err
	}
	return gcsReceipt(body).Confirm(ctx, s, key, parts)
}

// gcsAnswerBytesMax is far more than an object's metadata takes.
const gcsAnswerBytesMax = 64 << 10

func gcsReceipt(body []byte) blobstore.Receipt {
	if len(body) == 0 {
		return blobstore.ReceiptBare
	}
	var object struct{ Generation json.Number }
	if err := json.Unmarshal(body, &object); err != nil || object.Generation == "" {
		return blobstore.ReceiptPage
	}
	return blobstore.ReceiptProof
}

func (s *gcsStore) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	r, err := httpRange(offset, length)
	if err != nil {
		return nil, 0, err
	}
	call := s.service.Objects.Get(s.bucket, key).Context(ctx)
	call.Header().Set("Range", r)
	size := func() (int64, error) {
		o, err := s.service.Objects.Get(s.bucket, key).Context(ctx).Fields("size").Do()
		if err != nil {
			return 0, err
		}
		return int64(o.Size), nil
	}
	res, err := call.Download()
	if a, ok := blobstore.AnswerOf(err); ok && a.Status == http.StatusNotFound && a.Code == "" {
		// The error of a download has no documented form, and emulators send a bare
		// 404. The error for the object's metadata is always JSON.
		if _, err = size(); err == nil {
			res, err = call.Download() // it may have been created in between
		}
	}
	if err != nil {
		return pastEnd(err, offset, size)
	}
	contentRange := res.Header.Get("Content-Range")
	version := cmp.Or(res.Header.Get("X-Goog-Generation"), res.Header.Get("ETag"))
	if err := checkRead(res.Body, contentRange, version); err != nil {
		return nil, 0, err
	}
	return readBody(ctx, res.Body, contentRange, res.ContentLength, offset, length)
}

func (s *gcsStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		call := s.service.Objects.List(s.bucket).Context(ctx).Prefix(prefix).Fields("nextPageToken", "items/name")
		if storecall.SizesOf(ctx) != nil {
			call.Fields("nextPageToken", "items(name,size)")
		}
		if after != "" {
			call.StartOffset(after)
		}
		for sent := ""; ; {
			page, err := call.Do()
			if err != nil {
				yield("", blobstore.Classify(err))
				return
			}
			for _, o := range page.Items {
				if storecall.TellSize(ctx, o.Name, int64(o.Size)); o.Name > after && !yield(o.Name, nil) {
					return
				}
			}
			if page.NextPageToken == "" {
				return
			}
			if page.NextPageToken == sent {
				yield("", errSamePage)
				return
			}
			// A page without a key is progress too.
			if n := len(page.Items); (n == 0 || page.Items[n-1].Name <= after) && !yield("", nil) {
				return
			}
			sent = page.NextPageToken
			call.PageToken(sent)
		}
	}
}

// Delete sends the request itself, because the SDK does not tell the status of a success.
func (s *gcsStore) Delete(ctx context.Context, key string) error {
	at := googleapi.ResolveRelative(s.service.BasePath, "b/{bucket}/o/{object}")
	req, err := http.NewRequestWithContext(ctx, http.MethodDelete, at, nil)
	if err != nil {
		return err
	}
	googleapi.Expand(req.URL, map[string]string{"bucket": s.bucket, "object": key})
	req.Header.Set("User-Agent", agent)
	res, err := s.http.Do(req)
	if err != nil {
		return blobstore.Classify(err)
	}
	defer googleapi.CloseBody(res)
	if err := googleapi.CheckResponse(res); err != nil {
		return blobstore.ClassifyObject(err)
	}
	return confirmDelete(ctx, s, key, res.StatusCode)
}

// Close ends the connections.
func (s *gcsStore) Close() error {
	s.close()
	return nil
}

func (s *gcsStore) Versioning(ctx context.Context) (string, error) {
	b, err := s.service.Buckets.Get(s.bucket).Context(ctx).Do()
	switch {
	case err != nil:
		return "", blobstore.Classify(err)
	case b.Versioning != nil && b.Versioning.Enabled:
		return "versioning is enabled", nil
	case b.SoftDeletePolicy != nil && b.SoftDeletePolicy.RetentionDurationSeconds > 0:
		return fmt.Sprintf("soft delete keeps objects for %.3g days", float64(b.SoftDeletePolicy.RetentionDurationSeconds)/(24*60*60)), nil
	}
	return "", nil
}

// gcsAnswer finds the store's response in an error of the SDK.
func gcsAnswer(err error) (blobstore.Answer, bool) {
	e, ok := errors.AsType[*googleapi.Error](err)
	if !ok {
		return blobstore.Answer{}, false
	}
	return googleAnswer(e), true
}

// googleAnswer takes the first reason that is given as the code. GCS calls a missing
// bucket and a missing object both notFound, so those get S3's codes.
func googleAnswer(e *googleapi.Error) blobstore.Answer {
	a := blobstore.Answer{Status: e.Code, Header: e.Header, Message: e.Body}
	// The SDK does not parse the error of a download, which may be JSON or plain text.
	var body struct{ Error *googleapi.Error }
	isJSON := json.Unmarshal([]byte(e.Body), &body) == nil && body.Error != nil && body.Error.Code == e.Code
	if isJSON {
		e, a.Message = body.Error, body.Error.Message
	}
	if len(e.Errors) > 0 {
		a.Code = e.Errors[0].Reason
	}
	switch {
	case a.Status != http.StatusNotFound:
	case strings.HasPrefix(a.Message, "No such object: "):
		a.Code = "NoSuchKey"
	case strings.Contains(a.Message, "bucket does not exist"):
		a.Code = "NoSuchBucket"
	case a.Code == "notFound", isJSON && a.Code == "" && a.Message == "":
		a.Code = "NoSuchKey" // Google's form of an error, and it gives no other cause
	}
	return a
}
