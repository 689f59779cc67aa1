// Package archived has the error for an object in an archive storage class. Both blobstore and the packages that
// must not import it test for it.
package archived

import "errors"

// Err has the remedy in its text, because many clients see only that.
var Err = errors.New("the object is archived, not lost: restore it (S3: RestoreObject; Azure: set its tier to Hot), " +
	"and remove the lifecycle rule that archived it")
