package drivers_test

import (
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/storecall"
)

// pagedSink lists empty pages for as long as next returns a token, and then the key p/k of 7 bytes.
func pagedSink(t *testing.T, kind string, next func(token string) string) *sink {
	s := newSink(t, kind)
	form := map[string]struct{ parameter, media, empty, last string }{
		"s3": {
			"continuation-token", "application/xml",
			"<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken></ListBucketResult>",
			"<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>p/k</Key><Size>7</Size></Contents></ListBucketResult>",
		},
		"gs": {"pageToken", "application/json", `{"nextPageToken": "%s"}`, `{"items": [{"name": "p/k", "size": "7"}]}`},
		"azblob": {
			"marker", "application/xml",
			"<EnumerationResults><Blobs></Blobs><NextMarker>%s</NextMarker></EnumerationResults>",
			"<EnumerationResults><Blobs><Blob><Name>p/k</Name><Properties><Content-Length>7</Content-Length></Properties></Blob></Blobs></EnumerationResults>",
		},
	}[kind]
	s.answer = func(w http.ResponseWriter, r *http.Request) bool {
		w.Header().Set("Content-Type", form.media)
		if token := next(r.URL.Query().Get(form.parameter)); token != "" {
			fmt.Fprintf(w, form.empty, token)
		} else {
			fmt.Fprint(w, form.last)
		}
		return true
	}
	return s
}

// Each page is progress, so a run of empty ones may last longer than the deadline of a request.
func TestListingOutlastsEmptyPages(t *testing.T) {
	const timeout = 400 * time.Millisecond
	for _, kind := range sinkKinds {
		t.Run(kind, func(t *testing.T) {
			s := pagedSink(t, kind, func(token string) string {
				page, _ := strconv.Atoi(token)
				if time.Sleep(timeout / 20); page == 22 {
					return ""
				}
				return strconv.Itoa(page + 1)
			})
			// A busy machine may cost an attempt. Without the progress, all of them fail.
			b, err := drivers.Open(t.Context(), s.bucketURL(), blobstore.Options{RequestTimeout: timeout, MaxAttempts: 10})
			require.NoError(t, err)
			defer b.Close()
			sizes := map[string]int64{}
			var keys []string
			for key, err := range b.List(storecall.WithSizes(t.Context(), func(key string, size int64) { sizes[key] = size }), "", "") {
				require.NoError(t, err)
				keys = append(keys, key)
			}
			require.Equal(t, []string{"p/k"}, keys)
			require.Equal(t, map[string]int64{"p/k": 7}, sizes)
		})
	}
}

func TestListingThatDoesNotAdvanceFails(t *testing.T) {
	for _, kind := range sinkKinds {
		t.Run(kind, func(t *testing.T) {
			var pages atomic.Int32
			s := pagedSink(t, kind, func(string) string {
				if pages.Add(1) > 100 {
					return ""
				}
				return "same"
			})
			var last error
			for _, last = range s.open(t, blobstore.Options{MaxAttempts: 1}).List(t.Context(), "", "") {
			}
			require.ErrorContains(t, last, "page token")
		})
	}
}
