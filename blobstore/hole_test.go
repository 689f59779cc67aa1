package blobstore_test

import (
	"testing"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestEndOfABlackHole: a store that has answered nothing for minutes is noticed to be
// back within about one request's deadline, though what hangs goes on hanging.
func TestEndOfABlackHole(t *testing.T) {
	for _, lasts := range []time.Duration{time.Minute, 5 * time.Minute, 17 * time.Minute} {
		bubble.Test(t, func(t *testing.T) {
			const timeout, pause = 15 * time.Second, 2 * time.Second
			store := blobtest.NewFaults(blobtest.NewMem())
			b := blobstore.New(store, blobstore.Options{RequestTimeout: timeout, BackoffMax: pause})
			hole := store.Add(blobtest.Fault{Hang: true})
			created := make(chan error)
			go func() { created <- b.Create(t.Context(), "key", []byte("x")) }()
			time.Sleep(lasts) // of the bubble
			hole.Remove()
			back := time.Now()
			if err := <-created; err != nil {
				t.Error(err)
			}
			if took := time.Since(back); took > timeout+pause || hole.Hits() < int(lasts/(2*timeout)) {
				t.Errorf("after %v and %d requests without an answer, created %v after the store was back; want at most %v", lasts, hole.Hits(), took, timeout+pause)
			}
		})
	}
}
