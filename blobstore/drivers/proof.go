package drivers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"

	"github.com/wpd-io/wpd/blobstore"
)

// etagReceipt judges a response of S3 or Azure. Their success has no body, and a proxy's page may have an ETag too.
func etagReceipt(res *http.Response) blobstore.Receipt {
	switch {
	case res.ContentLength > 0:
		return blobstore.ReceiptPage
	case res.Header.Get("ETag") == "":
		return blobstore.ReceiptBare
	case res.ContentLength < 0 && res.StatusCode != http.StatusCreated: // it may be a page
		return blobstore.ReceiptBare
	}
	return blobstore.ReceiptProof
}

// errNotAnObject fails a read, which is then retried. Taking a page for the object would make that look damaged,
// and a sealer would record the loss for good.
var errNotAnObject = errors.New("the response to a read has neither a Content-Range nor the object's version; check the endpoint and any proxy")

// checkRead refuses a response with a status of success that does not show that its body is of an object.
func checkRead(body io.Closer, contentRange, version string) error {
	if contentRange != "" || version != "" {
		return nil
	}
	return errors.Join(errNotAnObject, body.Close())
}

// confirmDelete checks a deletion that S3 or GCS answered with a status of success. Theirs is 204, which cannot
// carry an error. After any other, the object must be missing: a deletion may be the erasure of a key.
func confirmDelete(ctx context.Context, raw blobstore.Raw, key string, status int) error {
	if status == http.StatusNoContent {
		return nil
	}
	_, _, err := raw.ReadRange(ctx, key, 0, 1)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("confirm a deletion that was answered with %d: %w", status, err)
	}
	return fmt.Errorf("the deletion was answered with %d, but the object can still be read; check the endpoint and any proxy", status)
}
