package e2e

import (
	"testing"
	"time"

	"github.com/wpd-io/wpd/blobstore/blobtest"
)

// The coordinator dies before its decision is stored. One partition is at a node that could have written a marker.
func TestUnstoredDecisionCommitsNothing(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		p := w.producer("x", 2)
		w.move(0, shardOf("x"), "t~0")
		w.move(1, "t~1")
		w.ok(p.write(1), p.end(true), p.write(2))
		held := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Hang: true})
		w.ok(w.Conn(0).Send(p.endRequest(true)), held.Wait(w.Context(), 1))
		time.Sleep(time.Second)
		w.Kill(0)
		defer held.Release()
		w.producer("x", 2)
		w.agree(1)
	})
}
