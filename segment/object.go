package segment

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
)

// name returns the name of object n of the chain.
func (c Chain) name(n uint64) checked.Name {
	return checked.At(c.Cluster, c.Epoch, fragment.ObjectID{N: n})
}

// readHead reads the head of object n of a chain. It returns that of a misplaced object with the error.
func readHead(ctx context.Context, store Store, c Chain, n uint64) (fragment.Head, error) {
	o, err := checked.Read(ctx, store, c.name(n), checked.Head)
	return o.Head, err
}

// link is one object of a chain, as a walk finds it.
type link struct {
	n         uint64
	head      fragment.Head
	directory *fragment.Directory
	damage    error // the object is unreadable, or does not belong to this chain
}

// lost reports whether the link is a gap or a damaged object.
func (l link) lost() bool { return l.damage != nil || l.head.Kind == fragment.KindGap }

// sum is the sum of the link's block of SumEvery, nil if it holds none.
func (l link) sum() *fragment.Index {
	if l.lost() || l.n%fragment.SumEvery != 0 {
		return nil
	}
	if x := l.directory.Index; x != nil && x.From == l.n-fragment.SumEvery+1 && x.To == l.n+1 {
		return x
	}
	return nil
}

// readLink reads object n of a chain. Errors: fs.ErrNotExist; the store's. A damaged object is not an error: it is
// reported in link.damage.
func readLink(ctx context.Context, store Store, c Chain, n uint64) (link, error) {
	o, err := checked.Read(ctx, store, c.name(n), checked.Directory)
	switch checked.VerdictOf(err) {
	case checked.Intact:
		return link{n: n, head: o.Head, directory: o.Directory}, nil
	case checked.Misplaced:
		return link{n: n, head: o.Head, damage: err}, nil
	case checked.Damaged:
		head, unread := headOfDamaged(ctx, store, c.name(n), o)
		if unread == nil && head.Kind == fragment.KindSeal {
			return link{n: n, head: head}, nil // even a damaged seal ends the chain
		}
		return link{n: n, damage: err}, nil
	}
	return link{}, err
}

// headOfDamaged returns the head of a damaged object. If that is damaged too, it returns what the footer repeats of it,
// or else a zero head. Errors: the store's.
func headOfDamaged(ctx context.Context, store Store, n checked.Name, o checked.Object) (fragment.Head, error) {
	if o.Head.Kind != 0 || o.Size < fragment.FootLen {
		return o.Head, nil
	}
	b, _, err := store.ReadRange(ctx, n.Key, o.Size-fragment.FootLen, fragment.FootLen)
	if err != nil {
		return fragment.Head{}, errs.Object("read", n.Key, err)
	}
	f, ok := fragment.ReadFooter(b)
	if !ok || f.Epoch != n.Epoch || f.N != n.ID.N {
		return fragment.Head{}, nil
	}
	return fragment.Head{Kind: f.Kind, Epoch: f.Epoch, N: f.N, Cluster: n.Cluster}, nil
}
