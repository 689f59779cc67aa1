package node

import (
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/blobstore"
)

var (
	// ErrBackupCopy means that a node was started on a bucket that holds a backup.
	ErrBackupCopy = errors.New("the bucket is a backup copy: a node starts on it only after wpd cluster recover with a new data directory")
	// ErrNoDeployment means that Config.RequireExisting is set, and the bucket holds no deployment. No object was created.
	ErrNoDeployment = errors.New("the bucket holds no deployment, and require_existing forbids founding one")
	// ErrNoBucketDirectory means that a stateless node's bucket is a directory that does not exist.
	ErrNoBucketDirectory = errors.New("the bucket's directory does not exist, and a stateless node does not create it: " +
		"check the path, and that its volume is mounted; for the first start of a new deployment, create the directory")
)

// BucketError means that the bucket does not respond, or refuses requests. Nothing was done.
type BucketError struct {
	URL string // without secrets
	Err error
}

func (e *BucketError) Error() string { return fmt.Sprintf("bucket %s can't be used: %v", e.URL, e.Err) }
func (e *BucketError) Unwrap() error { return e.Err }

// UnsafeBucketError means that the bucket breaks a promise that wpd rests on, or did so at an earlier start. The node leaves
// nothing in the bucket except that result, in the object probe/unsafe. No node starts on the bucket until that object is
// deleted.
type UnsafeBucketError struct {
	URL string // without secrets
	Err *blobstore.ProbeError
}

func (e *UnsafeBucketError) Error() string {
	return fmt.Sprintf("bucket %s would lose acknowledged entries: %v", e.URL, e.Err)
}

func (e *UnsafeBucketError) Unwrap() error { return e.Err }

// KeyError means that the key store or the master key cannot be used. No log was opened. It is not returned if the store or
// key service merely does not respond: the node then serves unencrypted logs, and retries.
type KeyError struct{ Err error }

func (e *KeyError) Error() string { return e.Err.Error() }
func (e *KeyError) Unwrap() error { return e.Err }

// CredentialsError means that the TLS settings, the files that they name or the gossip keys cannot be used. Nothing was opened.
type CredentialsError struct{ Err error }

func (e *CredentialsError) Error() string { return e.Err.Error() }
func (e *CredentialsError) Unwrap() error { return e.Err }
