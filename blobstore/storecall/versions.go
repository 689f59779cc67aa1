// MERGED Package versions has the advice to look for a store's earlier versions of lost objects.
//
// The advice does not depend on the bucket's settings. To ask for those takes a further permission, or a write on
// Azure, and the present settings do not say what the store has kept.

package storecall

import "strings"

// VersionsAdvice comes before any advice to accept a loss in a bucket for which VersionsPossible is true.
const VersionsAdvice = "look for the store's earlier versions of the lost objects, which a bucket with versioning or soft delete keeps; " +
	"restore those, and verify again (docs/operations/repair.md#restore-an-earlier-version)"

// VersionsPossible reports whether the store of a bucket can keep objects that were deleted or replaced.
func VersionsPossible(bucketURL string) bool {
	scheme, _, _ := strings.Cut(bucketURL, "://")
	return scheme == "s3" || scheme == "gs" || scheme == "azblob"
}
