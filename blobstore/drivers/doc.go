// Package drivers opens a bucket by its URL: in S3, GCS, Azure, a directory or memory.
//
// [Open] supports file, s3, gs, azblob and mem URLs, in gocloud's syntax, and any scheme that the program has registered
// with gocloud. It configures the clouds' SDKs so that they never retry a request, copy an object, or outlive Close.
// Package blobstore has the retries and the guarantees.
//
// An import of this package links three SDKs, also into each test binary. So code that is given a bucket, or makes one
// over a [blobstore.Raw], imports only blobstore.
package drivers
