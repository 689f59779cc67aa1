package reindex

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
)

// UnknownNode is recorded as the writer of a chain if neither metadata nor objects name it.
const UnknownNode = "unknown"

// repairOpeningAndSeal replaces the first and the last object of the chain if they are lost or damaged. The keys of
// missing fragments stay free, so that an operator can still copy the objects there.
func (r *rebuild) repairOpeningAndSeal(ctx context.Context) error {
	at := r.result.Seal.To
	return scan(ctx, r.store, r.Chain, []fragment.ObjectID{{N: 0}, {N: at}}, segment.ScanOptions{Whole: true}, func(id fragment.ObjectID, x *segment.Scanned) error {
		switch {
		case x.Damage == nil && (id.N == 0 || x.Kind == fragment.KindSeal):
			return nil
		case id.N > 0: // a fragment there is no part of the chain, like those behind the seal
			return r.putMarker(ctx, fragment.KindSeal, at)
		case at <= 1 && errors.Is(x.Damage, fs.ErrNotExist): // it was sealed before its writer opened it
			return nil
		}
		return r.putOpening(ctx)
	})
}

// putMarker stores a seal or a gap.
func (r *rebuild) putMarker(ctx context.Context, kind fragment.Kind, n uint64) error {
	o := fragment.Encode(fragment.Head{
		Kind: kind, Epoch: r.Chain.Epoch, N: n, Nonce: r.Sealer.Nonce, Cluster: r.Chain.Cluster,
		Incarnation: r.Sealer.Incarnation, Applied: r.Applied, Time: fragment.Micros(time.Now().UnixMicro()),
	}, &fragment.Directory{Seal: &fragment.Seal{Node: r.Sealer.Node, Boot: r.Sealer.Boot}})
	return put(ctx, r.store, fragment.ChainKey(r.Chain.Epoch, n), o.Parts...)
}

// putOpening stores an opening that agrees with the metadata, the fragments and the record of the writer's boot.
func (r *rebuild) putOpening(ctx context.Context) error {
	first, err := r.firstHead(ctx)
	if err != nil {
		return err
	}
	head := fragment.Head{Kind: fragment.KindOpening, Epoch: r.Chain.Epoch, Cluster: r.Chain.Cluster, Nonce: first.Nonce, Time: first.Time}
	head.Incarnation = cmp.Or(first.Incarnation, r.Chain.Incarnation, 1)
	opening := &fragment.Opening{Node: r.Chain.Node, Boot: r.Chain.Boot, Window: uint32(max(r.Chain.Window, 1))}
	if c, known := r.State.Chain(r.Chain.Epoch); known && c.Kind == fsm.KindJournal {
		opening.Type = fragment.OpeningJournal
	}
	switch {
	case opening.Node == "" || opening.Node == UnknownNode:
		opening.Node, opening.Boot, err = r.findBoot(ctx, head.Nonce)
	case head.Nonce == fragment.Nonce{}:
		head.Nonce, err = r.bootNonce(ctx, fragment.BootKey(opening.Node, opening.Boot))
	}
	if err != nil {
		return err
	}
	return put(ctx, r.store, fragment.ChainKey(r.Chain.Epoch, 0), fragment.Encode(head, &fragment.Directory{Opening: opening}).Parts...)
}

// firstHead returns the head of the first intact fragment that the chain's writer made, or zero.
func (r *rebuild) firstHead(ctx context.Context) (fragment.Head, error) {
	for x, err := range segment.ScanObjects(ctx, r.store, r.Chain, r.listed.fragments(1, noEnd), segment.ScanOptions{Ahead: 1}) {
		if err != nil {
			return fragment.Head{}, err
		}
		if x.Damage == nil && x.Kind == fragment.KindFragment && x.Directory.Recovered == nil {
			return x.Head, nil
		}
	}
	return fragment.Head{}, nil
}

// findBoot returns the boot whose record has a nonce.
func (r *rebuild) findBoot(ctx context.Context, nonce fragment.Nonce) (node string, boot uint64, _ error) {
	for key, err := range r.store.List(ctx, fragment.NodesPrefix(), "") {
		if err != nil {
			return "", 0, fmt.Errorf("list %s: %w", fragment.NodesPrefix(), err)
		}
		if node, boot, err = fragment.ParseBootKey(key); err != nil {
			continue
		}
		have, err := r.bootNonce(ctx, key)
		if err != nil {
			return "", 0, err
		}
		if have == nonce && nonce != (fragment.Nonce{}) {
			return node, boot, nil
		}
	}
	return UnknownNode, 1, nil
}

// bootNonce returns the nonce in the record of a boot, or zero if that is lost or damaged.
func (r *rebuild) bootNonce(ctx context.Context, key string) (nonce fragment.Nonce, _ error) {
	record, _, err := checked.ReadRecord[checked.BootRecord](ctx, r.store, key, nil)
	if errs.Damaged(err) {
		return nonce, nil
	}
	if b, err := hex.DecodeString(record.Nonce); err == nil {
		copy(nonce[:], b)
	}
	return nonce, err
}
