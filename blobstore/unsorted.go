package blobstore

import (
	"errors"
	"fmt"
)

// ErrUnsorted refuses a bucket whose URL shows that it cannot list in order. It is not a [ProbeError]: nobody may
// override it, and it must not be recorded in the bucket, which is fit to be a journal bucket.
var ErrUnsorted = errors.New("it is a directory bucket (S3 Express One Zone), whose listings are not sorted: " +
	"use a general purpose bucket in its place, and directory buckets only in journal_buckets")

// RequireSorted returns an [ErrUnsorted] if b refuses Probe and List. It makes no request.
func RequireSorted(b *Bucket) error {
	if b.unsorted {
		return fmt.Errorf("bucket %s: %w", b.url, ErrUnsorted)
	}
	return nil
}

// ThroughSorter is [Bucket.Through] for a wrapper that sorts the listings, so that any store can be probed and listed.
func ThroughSorter(b *Bucket, wrap func(Raw) Raw) *Bucket {
	view := b.Through(wrap)
	view.unsorted = false
	return view
}
