package blobstore

import (
	"github.com/wpd-io/wpd/internal/storage/blobcore"
)

// ErrKey is what errors.Is finds in a [KeyError].
var ErrKey = blobcore.ErrKey

// ErrTooLarge is wrapped by the error of a create of more than [ObjectBytesMax]
// bytes. Nothing was done.
var ErrTooLarge = blobcore.ErrTooLarge

// ErrShort is wrapped by the error of a read that kept returning fewer bytes
// than the object has.
var ErrShort = blobcore.ErrShort

// ErrUnavailable is wrapped by the error of a read, a listing or a delete that was
// given up after Options.RetryFor because the store can't be reached, or fails.
var ErrUnavailable = blobcore.ErrUnavailable

// ErrArchived is wrapped by the error of a read of an object in an archive storage class. The object is neither
// missing nor damaged. The read is not retried, because a restore takes an operator and hours.
var ErrArchived = blobcore.ErrArchived

// ErrUnknown is what errors.Is finds in an [UnknownError].
var ErrUnknown = blobcore.ErrUnknown

// KeyError is returned for a key that no object can have. Nothing was done.
//
// Its definition:
//
//	type KeyError struct {
//		Key    string
//		Reason string
//	}
//
//	// Error implements error.
//	func (e *KeyError) Error() string
//
//	// Is reports whether target is [ErrKey].
//	func (e *KeyError) Is(target error) bool
type KeyError = blobcore.KeyError

// ExistsError is returned by Bucket.Create when a different object has the key, so nothing was stored. It matches
// fs.ErrExist.
//
// Its definition:
//
//	type ExistsError struct {
//		Key  string
//		Size int64  // of the existing object, in bytes
//		Head []byte // its first bytes, at most 64
//	}
//
//	// Error implements error.
//	func (e *ExistsError) Error() string
//
//	// Is reports whether target is fs.ErrExist.
//	func (e *ExistsError) Is(target error) bool
type ExistsError = blobcore.ExistsError

// UnknownError is returned by Bucket.Create when the context ended before the outcome was known, or the outcome can't
// be known any more. The object may exist, or may still appear. It matches [ErrUnknown] and Cause. It does not match
// Last, because one attempt's error says nothing about the outcome.
//
// Its definition:
//
//	type UnknownError struct {
//		Key      string
//		Attempts int   // at least 1
//		Last     error // the error of the last attempt
//		Cause    error // why the attempts stopped: context.Cause, or an error that only a restart clears
//	}
//
//	// Error implements error.
//	func (e *UnknownError) Error() string
//
//	// Is reports whether target is [ErrUnknown].
//	func (e *UnknownError) Is(target error) bool
//
//	// Unwrap returns Cause.
//	func (e *UnknownError) Unwrap() error
type UnknownError = blobcore.UnknownError

// ProbeError is returned by Bucket.Probe for a store that breaks a promise, and by Bucket.Create for one that has
// begun to do so since.
//
// Its definition:
//
//	type ProbeError struct {
//		Promise string // what the store should do
//		Saw     string // what it did
//	}
//
//	// Error implements error.
//	func (e *ProbeError) Error() string
type ProbeError = blobcore.ProbeError

// ThrottledError wraps an error by which a store asks for fewer requests, or says that it can't answer them in time. A
// [Raw] returns it.
//
// Its definition:
//
//	type ThrottledError struct {
//		// After is how long the store asks the client to wait; 0: it did not say.
//		After time.Duration
//		Err   error
//	}
//
//	// Error implements error.
//	func (e *ThrottledError) Error() string
//
//	// Unwrap returns Err.
//	func (e *ThrottledError) Unwrap() error
type ThrottledError = blobcore.ThrottledError

// Told returns the HTTP status and the store's error code from an error; the code is "" if there is none. ok is false
// if the error has no response of a store: the request was not answered, or the bucket is not in a cloud.
func Told(err error) (status int, code string, ok bool) { return blobcore.Told(err) }
