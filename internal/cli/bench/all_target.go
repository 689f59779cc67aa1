package bench

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/drivers"
)

// casePlace makes a place for a case to run at, and returns the flags that name
// it. done must be called: it removes what the case has left there.
type casePlace func(ctx context.Context, c benchCase) (flags []string, done func() error, err error)

// runningServer has all cases use a server that runs already.
func runningServer(flags []string) casePlace {
	return func(context.Context, benchCase) ([]string, func() error, error) {
		return flags, func() error { return nil }, nil
	}
}

// ownServers starts a server for each case, on files below dir.
func ownServers(dir string) casePlace {
	return func(ctx context.Context, _ benchCase) ([]string, func() error, error) {
		addr, stop, err := serveForBench(ctx, dir)
		return []string{"--addr", addr, "--tls=false"}, stop, err
	}
}

// sweepMost bounds how long the removal of a case's objects may take.
const sweepMost = 2 * time.Minute

// onBucket has each case run on a bucket, below a prefix of its own, with the
// node's own state below dir. Where the case is one of a client and a server, that
// is started.
func onBucket(bucket, dir string) casePlace {
	return func(ctx context.Context, c benchCase) (_ []string, _ func() error, err error) {
		place := bucketurl.Below(bucket, doctor.ScratchPrefix+"bench-"+newRunID()+"/")
		objects, err := drivers.Open(ctx, place, blobstore.Options{})
		if err != nil {
			return nil, nil, err
		}
		temp, err := os.MkdirTemp(dir, "wpd-bench-")
		if err != nil {
			return nil, nil, errors.Join(err, objects.Close())
		}
		remove := func() error {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sweepMost) // also after an interrupt
			defer cancel()
			_, err := doctor.SweepScratch(ctx, objects, "", 8)
			return errors.Join(err, objects.Close(), os.RemoveAll(temp))
		}
		flags, stop, err := nodeOn(ctx, place, filepath.Join(temp, "node"), c)
		if err != nil {
			return nil, nil, errors.Join(err, remove())
		}
		return flags, func() error { return errors.Join(stop(), remove()) }, nil
	}
}

// nodeOn starts what a case needs between itself and a bucket, and returns its flags.
func nodeOn(ctx context.Context, bucket, data string, c benchCase) (flags []string, stop func() error, err error) {
	switch {
	case c.served:
		addr, stop, err := startServer(ctx, bucket, data)
		return []string{"--addr", addr, "--tls=false"}, stop, err
	case c.late != lateness{}:
		flags, stop, err := lateBucket(bucket, c.late)
		return append(flags, "--data-dir", data), stop, err
	}
	return []string{"--bucket", bucket, "--data-dir", data}, func() error { return nil }, nil
}
