package blobstore

import (
	"context"
	"errors"
	"fmt"
)

// A status of success does not prove a create. S3 sends some errors in the body of a 200, and a proxy
// can answer anything so. The proof is the version that the store gave the object: an ETag or a generation.

// errNoProof leaves the outcome of a create unknown.
var errNoProof = errors.New("the response does not prove that the object is stored; check the endpoint and any proxy")

// Receipt is what a response with a status of success says about a create.
type Receipt int

const (
	ReceiptProof Receipt = iota // it names the object's version
	ReceiptBare                 // it says nothing more
	ReceiptPage                 // it has a body that the store does not send on success
)

// Confirm returns nil only if the object is known to be stored. Without a proof it reads the object back,
// so a store that never gives one still works.
func (r Receipt) Confirm(ctx context.Context, raw Raw, key string, parts [][]byte) error {
	if r == ReceiptProof {
		return nil
	}
	state, _, err := compareStored(ctx, raw.ReadRange, key, parts)
	switch {
	case err != nil:
		return fmt.Errorf("%w; reading back: %w", errNoProof, err)
	case state == keyOwn:
		return nil
	case state == keyOther && r == ReceiptBare:
		return fmt.Errorf("%w: %w", errNoProof, errAcceptedButReplaced)
	}
	return errNoProof
}
