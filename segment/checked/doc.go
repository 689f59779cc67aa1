// Package checked reads an object of a bucket, and decides whether it is intact and belongs under its key.
//
// [Parse] turns a key into a [Name], which says what the object must be. [Read] fetches its head, its directory or all
// of it, and checks that against the name. [VerdictOf] sorts the error: intact, missing, damaged, misplaced or newer.
//
// One response can be damaged in transit, so nothing counts as damaged before a second read has failed too. [Twice] is
// that rule. A caller with checks of its own, or with another format, passes its read and its checks to it.
//
// The package also defines the cluster's JSON records, such as cluster.json, and decodes them: see [ReadRecord].
package checked
