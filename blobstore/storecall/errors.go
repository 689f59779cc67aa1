package storecall

import (
	"errors"
	"strings"
)

// ErrArchived is the error for an object in an archive storage class. It has the remedy in its text, because many
// clients see only that.
var ErrArchived = errors.New("the object is archived, not lost: restore it (S3: RestoreObject; Azure: set its tier to Hot), " +
	"and remove the lifecycle rule that archived it")

// ErrUnavailable is the error for a store that fails or cannot be reached.
var ErrUnavailable = errors.New("the store is unavailable")

// ErrUnknown is the error for a create that may or may not have stored its object.
var ErrUnknown = errors.New("outcome unknown")

// VersionsAdvice comes before any advice to accept a loss in a bucket for which VersionsPossible is true.
//
// It does not depend on the bucket's settings. To ask for those takes a further permission, or a write on Azure, and the
// present settings do not say what the store has kept.
const VersionsAdvice = "look for the store's earlier versions of the lost objects, which a bucket with versioning or soft delete keeps; " +
	"restore those, and verify again (docs/operations/repair.md#restore-an-earlier-version)"

// VersionsPossible reports whether the store of a bucket can keep objects that were deleted or replaced.
func VersionsPossible(bucketURL string) bool {
	scheme, _, _ := strings.Cut(bucketURL, "://")
	return scheme == "s3" || scheme == "gs" || scheme == "azblob"
}
