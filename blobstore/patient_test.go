package blobstore_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestPatient: only who asks for it is patient, only with a store that throttles, and not for ever.
func TestPatient(t *testing.T) {
	slowDown := &blobstore.ThrottledError{Err: errors.New("slow down")}
	for name, c := range map[string]struct {
		in       func(context.Context) context.Context
		err      error
		attempts int
	}{
		"throttled":          {context.WithoutCancel, slowDown, 4},
		"patient, throttled": {blobstore.Patient, slowDown, 32},
		"patient, denied":    {blobstore.Patient, errors.New("access denied"), 4},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				faults := blobtest.NewFaults(blobtest.NewMem())
				faults.Add(blobtest.Fault{Before: c.err})
				b, ctx := blobstore.New(faults, blobstore.Options{}), c.in(t.Context())
				defer b.Close()
				_, _, err := b.ReadRange(ctx, "key", 0, 1)
				require.ErrorIs(t, err, c.err)
				require.Equal(t, c.attempts, faults.Count(blobtest.Read))
				for _, err := range b.List(ctx, "", "") {
					require.ErrorIs(t, err, c.err)
				}
				require.Equal(t, c.attempts, faults.Count(blobtest.List))
			})
		})
	}
}
