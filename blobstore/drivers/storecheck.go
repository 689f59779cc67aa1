// MERGED Package storecheck runs the check of a bucket that precedes its use, and remembers a failure.
//
// A store that gets only some races wrong passes some checks, so a node that is restarted often
// enough would end up serving on it. The verdict is kept in the bucket, where every node and
// command finds it. The object's existence is the verdict; its text is for people.

package drivers

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// UnsafeKey names the object that holds the verdict.
const UnsafeKey = "probe/unsafe"

const (
	// recordTimeout bounds the create of the verdict. It is as long as a bucket retries a read.
	recordTimeout = time.Minute
	// recordGrace is how long that create outlasts the caller's context.
	recordGrace  = 10 * time.Second
	textBytesMax = 1024

	howToClear = "once the store is repaired, run wpd doctor --clear-verdict or delete that object"
)

// CheckedStore is what the check needs of a bucket.
type CheckedStore interface {
	Probe(ctx context.Context) error
	Create(ctx context.Context, key string, parts ...[]byte) error
	ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error)
}

// Check probes a store. It returns a *blobstore.ProbeError if the store breaks a promise now, or
// did so before and the verdict has not been cleared.
func Check(ctx context.Context, s CheckedStore) error {
	err := s.Probe(ctx)
	if broken, ok := errors.AsType[*blobstore.ProbeError](err); ok {
		return record(ctx, s, broken)
	}
	if err != nil {
		return err
	}
	// After the probe, to see the verdict of a node that starts at the same time.
	verdict, err := RecordedFailure(ctx, s)
	if verdict != nil {
		return verdict
	}
	return err
}

func record(ctx context.Context, s CheckedStore, broken *blobstore.ProbeError) error {
	ctx, stop := retry.Outlast(ctx, recordGrace)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	text := fmt.Sprintf("%s\n%s, at %s\n", broken.Promise, broken.Saw, time.Now().UTC().Format(time.RFC3339))
	note := fmt.Sprintf("recorded in the object %s; %s", UnsafeKey, howToClear)
	if err := s.Create(ctx, UnsafeKey, []byte(text)); err != nil && !errors.Is(err, fs.ErrExist) {
		note = fmt.Sprintf("this could not be recorded, so a later check may pass by chance: %v", err)
	}
	return &blobstore.ProbeError{Promise: broken.Promise, Saw: fmt.Sprintf("%s (%s)", broken.Saw, note)}
}

// RecordedFailure returns the verdict of an earlier check; nil if there is none.
func RecordedFailure(ctx context.Context, s CheckedStore) (*blobstore.ProbeError, error) {
	text, _, err := s.ReadRange(ctx, UnsafeKey, 0, textBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for the verdict of an earlier check: %w", err)
	}
	promise, saw, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	return &blobstore.ProbeError{
		Promise: promise,
		Saw:     fmt.Sprintf("%s (an earlier check recorded this in the object %s; %s)", saw, UnsafeKey, howToClear),
	}, nil
}
