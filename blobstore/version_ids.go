package blobstore

import (
	"context"
	"errors"
	"sync/atomic"
)

// versionIDs records whether an answer of the store had a version id, which shows that the bucket has versioning.
// A create that is settled by reading its object back finds the id in the answer to that read.
type versionIDs struct {
	found        atomic.Bool
	deleteMarker atomic.Bool // a deletion has left one, as it also does while versioning is suspended
}

type versionIDsKey struct{}

// watchVersionIDs records the version ids in the answers to the requests under the returned context.
func watchVersionIDs(ctx context.Context) (context.Context, *versionIDs) {
	v := new(versionIDs)
	return context.WithValue(ctx, versionIDsKey{}, v), v
}

func (v *versionIDs) seen() bool { return v.found.Load() }

// ReportVersionID is what a driver calls with an answer's version id. S3 has the id "null" for an object that was
// stored without versioning.
func ReportVersionID(ctx context.Context, id *string) {
	if id == nil || *id == "" || *id == "null" {
		return
	}
	if v, watched := ctx.Value(versionIDsKey{}).(*versionIDs); watched {
		v.found.Store(true)
	}
}

// ReportDeleteMarker is what a driver calls if the answer to a deletion names a delete marker.
func ReportDeleteMarker(ctx context.Context) {
	if v, watched := ctx.Value(versionIDsKey{}).(*versionIDs); watched {
		v.deleteMarker.Store(true)
	}
}

// explainVersioning names versioning as the likely cause of a broken promise, if the bucket has it.
func explainVersioning(err error, hasVersioning bool) error {
	broken, ok := errors.AsType[*ProbeError](err)
	if !ok || !hasVersioning {
		return err
	}
	const cause = "; the bucket has versioning enabled, with which some stores, such as Ceph RGW 16, ignore If-None-Match: suspend versioning"
	return &ProbeError{Promise: broken.Promise, Saw: broken.Saw + cause}
}
