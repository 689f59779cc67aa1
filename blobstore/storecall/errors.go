package storecall

import "errors"

// ErrArchived is the error for an object in an archive storage class. It has the remedy in its text, because many
// clients see only that.
var ErrArchived = errors.New("the object is archived, not lost: restore it (S3: RestoreObject; Azure: set its tier to Hot), " +
	"and remove the lifecycle rule that archived it")

// ErrUnavailable is the error for a store that fails or cannot be reached.
var ErrUnavailable = errors.New("the store is unavailable")

// ErrUnknown is the error for a create that may or may not have stored its object.
var ErrUnknown = errors.New("outcome unknown")
