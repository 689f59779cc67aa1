package drivers_test

import (
	"io/fs"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
)

func TestArchived(t *testing.T) {
	for _, c := range []struct {
		kind, code string
		status     int
	}{
		{"s3", "InvalidObjectState", http.StatusForbidden},
		{"azblob", "BlobArchived", http.StatusConflict},
		{"azblob", "BlobBeingRehydrated", http.StatusConflict},
	} {
		t.Run(c.code, func(t *testing.T) {
			s := newSink(t, c.kind)
			s.answer = func(w http.ResponseWriter, _ *http.Request) bool {
				s.refuse(w, c.status, c.code)
				return true
			}
			_, _, err := s.open(t, blobstore.Options{}).ReadRange(t.Context(), "old/key", 0, 1)
			require.ErrorIs(t, err, blobstore.ErrArchived)
			require.ErrorContains(t, err, "old/key")
			require.ErrorContains(t, err, "restore it")
			for _, other := range []error{fs.ErrNotExist, fs.ErrPermission, blobstore.ErrUnavailable} {
				require.NotErrorIs(t, err, other)
			}
			require.Len(t, s.requests(), 1, "it is not retried")
		})
	}
}
