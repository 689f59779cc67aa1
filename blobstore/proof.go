package blobstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"

	"github.com/wpd-io/wpd/internal/storage/blobcore"
	"github.com/wpd-io/wpd/internal/storage/blobcore/race"
)

// A status of success does not prove a create. S3 sends some errors in the body of a 200, and a proxy
// can answer anything so. The proof is the version that the store gave the object: an ETag or a generation.

// errNoProof leaves the outcome of a create unknown.
var errNoProof = errors.New("the response does not prove that the object is stored; check the endpoint and any proxy")

// receipt is what a response with a status of success says about a create.
type receipt int

const (
	receiptProof receipt = iota // it names the object's version
	receiptBare                 // it says nothing more
	receiptPage                 // it has a body that the store does not send on success
)

// etagReceipt judges a response of S3 or Azure. Their success has no body, and a proxy's page may have an ETag too.
func etagReceipt(res *http.Response) receipt {
	switch {
	case res.ContentLength > 0:
		return receiptPage
	case res.Header.Get("ETag") == "":
		return receiptBare
	case res.ContentLength < 0 && res.StatusCode != http.StatusCreated: // it may be a page
		return receiptBare
	}
	return receiptProof
}

// confirm returns nil only if the object is known to be stored. Without a proof it reads the object back,
// so a store that never gives one still works.
func (r receipt) confirm(ctx context.Context, raw Raw, key string, parts [][]byte) error {
	if r == receiptProof {
		return nil
	}
	state, _, err := blobcore.ReadBack(ctx, raw.ReadRange, key, parts)
	switch {
	case err != nil:
		return fmt.Errorf("%w; reading back: %w", errNoProof, err)
	case state == blobcore.KeyOwn:
		return nil
	case state == blobcore.KeyOther && r == receiptBare:
		return fmt.Errorf("%w: %w", errNoProof, race.ErrReplaced)
	}
	return errNoProof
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
func confirmDelete(ctx context.Context, raw Raw, key string, status int) error {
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
