// Package blobstore is the part of package blobstore that needs no cloud's SDK: [Bucket] with its retries, limits,
// hedges and probes, and the classes of errors. Package blobstore has the drivers and the guarantees, and releases
// these types as aliases. So their exported fields and methods are released too.
//
// Code that is given a bucket, or makes one over a [Raw], imports this package. Only code that opens a URL imports
// blobstore, because that links three SDKs into each of its test binaries.
package blobstore
