package blobstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// VerdictKey names the object that records a failed check. Its existence is the verdict; its text is for people.
const VerdictKey = "probe/unsafe"

const (
	// recordTimeout bounds the create of the verdict. It is as long as a bucket retries a read.
	recordTimeout = time.Minute
	// recordGrace is how long that create outlasts the caller's context.
	recordGrace     = 10 * time.Second
	verdictBytesMax = 1024

	howToClear = "once the store is repaired, run wpd doctor --clear-verdict or delete that object"
)

// CheckSafety probes a store before its use. It returns a *ProbeError if the store breaks a promise now, or did so before
// and the verdict has not been cleared.
//
// A store that gets only some races wrong passes some probes, so a node that is restarted often enough would end up
// serving on it. The verdict is therefore kept in the bucket, where every node and command finds it.
func CheckSafety(ctx context.Context, b *Bucket) error {
	err := b.Probe(ctx)
	if broken, ok := errors.AsType[*ProbeError](err); ok {
		return recordFailure(ctx, b, broken)
	}
	if err != nil {
		return err
	}
	// After the probe, to see the verdict of a node that starts at the same time.
	verdict, err := RecordedFailure(ctx, b)
	if verdict != nil {
		return verdict
	}
	return err
}

func recordFailure(ctx context.Context, b *Bucket, broken *ProbeError) error {
	ctx, stop := retry.Outlast(ctx, recordGrace)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	text := fmt.Sprintf("%s\n%s, at %s\n", broken.Promise, broken.Saw, time.Now().UTC().Format(time.RFC3339))
	note := fmt.Sprintf("recorded in the object %s; %s", VerdictKey, howToClear)
	if err := b.Create(ctx, VerdictKey, []byte(text)); err != nil && !errors.Is(err, fs.ErrExist) {
		note = fmt.Sprintf("this could not be recorded, so a later check may pass by chance: %v", err)
	}
	return &ProbeError{Promise: broken.Promise, Saw: fmt.Sprintf("%s (%s)", broken.Saw, note)}
}

// RecordedFailure returns the verdict of an earlier check; nil if there is none.
func RecordedFailure(ctx context.Context, b *Bucket) (*ProbeError, error) {
	text, _, err := b.ReadRange(ctx, VerdictKey, 0, verdictBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for the verdict of an earlier check: %w", err)
	}
	promise, saw, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	return &ProbeError{
		Promise: promise,
		Saw:     fmt.Sprintf("%s (an earlier check recorded this in the object %s; %s)", saw, VerdictKey, howToClear),
	}, nil
}
