package cluster

import (
	"context"
	"errors"
	"sync"

	"github.com/wpd-io/wpd/cluster/raftstream"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment/checked"
)

// Limits on concurrent bucket lookups and on cached boots. Both are far above
// what a cluster needs when all members restart at once.
const (
	bootLookupsMax   = 4
	verifiedBootsMax = 256
)

// peerVerifier checks a connecting peer's boot against the metadata, then the bucket. The
// local metadata may lack a boot because it lags or because the peer has just started. The
// bucket is proof, because only a node with write access can have created the boot object.
type peerVerifier struct {
	g       *raftBackend
	lookups chan struct{} // bounds concurrent bucket lookups

	mu       sync.Mutex
	verified map[string]bootID // by identity; guarded by mu
}

// bootID identifies one start of a node.
type bootID struct {
	boot  uint64
	nonce fragment.Nonce
}

func newPeerVerifier(g *raftBackend) *peerVerifier {
	return &peerVerifier{g: g, lookups: make(chan struct{}, bootLookupsMax), verified: make(map[string]bootID)}
}

// Hello returns the hello that introduces this member.
func (v *peerVerifier) Hello() raftstream.Hello {
	return raftstream.Hello{Cluster: v.g.me.cluster, Boot: v.g.boot.Number, Nonce: v.g.boot.nonce, From: v.g.me.Identity}
}

// Removed is called when a verified peer says that this member was removed.
func (v *peerVerifier) Removed() { v.g.removed() }

// Verify checks that a hello from this cluster names the boot of a member, or of a node
// that may become one.
func (v *peerVerifier) Verify(ctx context.Context, h raftstream.Hello) raftstream.Verdict {
	n := v.g.roster.node(h.From)
	known := bootID{h.Boot, h.Nonce}
	switch {
	case n != nil && n.Removed:
		return raftstream.VerdictRemoved
	case n != nil && n.Boot > h.Boot:
		return raftstream.VerdictStranger
	case n != nil && n.Boot == h.Boot:
		if n.Nonce != h.Nonce {
			return raftstream.VerdictStranger
		}
		return raftstream.VerdictWelcome
	case v.remembers(h.From, known):
		return raftstream.VerdictWelcome
	}
	select {
	case v.lookups <- struct{}{}:
		defer func() { <-v.lookups }()
	case <-ctx.Done():
		return raftstream.VerdictBusy
	}
	ok, err := bucketHasBoot(ctx, v.g.config.Bucket, v.g.me.Cluster, h.From, known)
	switch {
	case err != nil:
		v.g.logger.Warn("a boot could not be looked up in the bucket", "identity", h.From, "err", err)
		return raftstream.VerdictBusy
	case !ok:
		return raftstream.VerdictStranger
	}
	v.remember(h.From, known)
	return raftstream.VerdictWelcome
}

func (v *peerVerifier) remembers(identity string, b bootID) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	there, ok := v.verified[identity]
	return ok && there == b
}

func (v *peerVerifier) remember(identity string, b bootID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.verified) == verifiedBootsMax {
		clear(v.verified)
	}
	v.verified[identity] = b
}

// bucketHasBoot reports whether the bucket holds the object of a boot.
func bucketHasBoot(ctx context.Context, o Objects, cluster, identity string, b bootID) (bool, error) {
	if fsm.CheckNodeName("identity", identity) != nil || b.boot == 0 {
		return false, nil
	}
	var there checked.BootRecord
	found, err := readJSON(ctx, o, fragment.BootKey(identity, b.boot), &there)
	if _, invalid := errors.AsType[*BucketError](err); invalid {
		return false, nil // a damaged or foreign object proves nothing
	}
	if err != nil || !found {
		return false, err
	}
	return there.Cluster == cluster && there.Identity == identity && there.Boot == b.boot && there.Nonce == b.nonce.String(), nil
}
