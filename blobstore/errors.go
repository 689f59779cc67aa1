package blobstore

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/blobstore/storecall"
)

// ErrKey is what errors.Is finds in a [filebucket.KeyError]: no object can have the key. Nothing was done.
var ErrKey = filebucket.ErrKey

// ErrTooLarge is wrapped by the error of a create of more than [ObjectBytesMax]
// bytes. Nothing was done.
var ErrTooLarge = errors.New("object too large")

// ErrShort is wrapped by the error of a read that kept returning fewer bytes
// than the object has.
var ErrShort = errors.New("short read")

// ErrUnavailable is wrapped by the error of a read, a listing or a delete that was
// given up after [Options.RetryFor] because the store can't be reached, or fails.
var ErrUnavailable = storecall.ErrUnavailable

// ErrArchived is wrapped by the error of a read of an object in an archive storage class. The object is neither
// missing nor damaged. The read is not retried, because a restore takes an operator and hours.
var ErrArchived = storecall.ErrArchived

// ErrUnknown is what errors.Is finds in an [UnknownError].
var ErrUnknown = storecall.ErrUnknown

// ExistsError is returned by [Bucket.Create] when a different object has the key, so nothing was stored. It matches
// fs.ErrExist.
type ExistsError struct {
	Key  string
	Size int64  // of the existing object, in bytes
	Head []byte // its first bytes, at most 64
}

// Error implements error.
func (e *ExistsError) Error() string {
	return fmt.Sprintf("create %s: another object of %d bytes is there: %v", e.Key, e.Size, fs.ErrExist)
}

// Is reports whether target is fs.ErrExist.
func (e *ExistsError) Is(target error) bool { return target == fs.ErrExist }

// UnknownError is returned by [Bucket.Create] when the context ended before the outcome was known, or the outcome can't
// be known any more. The object may exist, or may still appear. It matches [ErrUnknown] and Cause. It does not match
// Last, because one attempt's error says nothing about the outcome.
type UnknownError struct {
	Key      string
	Attempts int   // at least 1
	Last     error // the error of the last attempt
	Cause    error // why the attempts stopped: context.Cause, or an error that only a restart clears
}

// Error implements error.
func (e *UnknownError) Error() string {
	return fmt.Sprintf("create %s: outcome unknown after %d attempts: %v; last error: %v", e.Key, e.Attempts, e.Cause, e.Last)
}

// Is reports whether target is [ErrUnknown].
func (e *UnknownError) Is(target error) bool { return target == ErrUnknown }

// Unwrap returns Cause.
func (e *UnknownError) Unwrap() error { return e.Cause }

// ProbeError is returned by [Bucket.Probe] for a store that breaks a promise, and by [Bucket.Create] for one that has
// begun to do so since.
type ProbeError struct {
	Promise string // what the store should do
	Saw     string // what it did
}

// Error implements error.
func (e *ProbeError) Error() string {
	return fmt.Sprintf("the store does not keep a promise that wpd rests on: %s; saw: %s", e.Promise, e.Saw)
}

func brokenPromise(err error) bool {
	_, ok := errors.AsType[*ProbeError](err)
	return ok
}
