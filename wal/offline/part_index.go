package offline

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
)

// CheckIndex reads the index object that ref names, and checks it against ref. If it is damaged, missing or a different
// one, it returns a problem. sure is as in Part; if the index need not exist any more, both index and problem are nil.
// Of an index that is stored in parts, it checks both copies of each, and returns the states without producers.
// Errors: those of sure; the store's.
func CheckIndex(ctx context.Context, store segment.Store, c segment.Chain, ref fragment.IndexRef, sure func(ctx context.Context) (bool, error)) (*fragment.Index, *Problem, error) {
	var x storedIndex
	found, err := confirmed(ctx, sure, func() (_ []Problem, err error) {
		x, err = namedIndex(ctx, store, c, ref)
		if err != nil {
			x = storedIndex{}
		}
		return objectProblem(ref.Key, err)
	})
	if len(found) > 0 {
		found[0].Detail += "; it is an index: it is rebuilt from its chain, as long as the chain is intact"
		return nil, &found[0], nil
	}
	if err != nil {
		return nil, nil, err
	}
	problem, err := firstPartProblem(ctx, store, x, sure)
	return x.Index, problem, err
}

func firstPartProblem(ctx context.Context, store segment.Store, x storedIndex, sure func(ctx context.Context) (bool, error)) (*Problem, error) {
	found, err := (&partChecks{store: store, sure: sure}).check(ctx, x.root)
	if len(found) == 0 {
		return nil, err
	}
	if more := len(found) - 1; more > 0 {
		found[0].Detail += fmt.Sprintf("; wpd verify lists %d more such copies", more)
	}
	return &found[0], nil
}

func namedIndex(ctx context.Context, store segment.Store, c segment.Chain, ref fragment.IndexRef) (storedIndex, error) {
	k, ok := parseIndexKey(c.Epoch, ref.Key)
	if !ok || k.sum != ref.Checksum {
		return storedIndex{}, &fragment.CorruptError{Object: ref.Key, Reason: fmt.Sprintf("the metadata name it as an index of chain %d with checksum %08x", uint64(c.Epoch), ref.Checksum)}
	}
	x, size, err := readIndex(ctx, store, c, k)
	if err == nil && uint64(size) != ref.Size {
		err = &fragment.CorruptError{Object: ref.Key, Offset: size, Reason: fmt.Sprintf("object has %d bytes, the metadata say %d", size, ref.Size)}
	}
	return x, err
}

func isNewer(err error) bool {
	return errs.Has[*fragment.VersionError](err)
}

// CheckCluster checks that cluster.json names cluster id. It returns a nil problem if it does. Errors: the store's.
func CheckCluster(ctx context.Context, store segment.Store, id fragment.ClusterID) (*Problem, error) {
	name := checked.Parse(id, fragment.ClusterKey)
	o, _, err := checked.ReadRecord(ctx, store, name.Key, name.CheckCluster)
	switch checked.VerdictOf(err) {
	case checked.Intact, checked.Unanswered:
		return nil, err
	case checked.Misplaced:
		return &Problem{Kind: KindMisplaced, Object: name.Key, Detail: fmt.Sprintf("is of cluster %s, this is cluster %s", o.Cluster, id)}, nil
	}
	return &Problem{Kind: kindOf(err), Object: name.Key, Detail: reason(err)}, nil
}

// Epochs lists the chains of which the bucket has any object, the lowest first, and the keys next to them that are not
// wpd's.
func Epochs(ctx context.Context, store segment.Store) (epochs []fragment.Epoch, strays []string, err error) {
	b := &Bucket{store: store}
	epochs, err = b.epochs(ctx)
	return epochs, b.strays, err
}

// Strays lists the keys under a chain's prefixes that are not wpd's.
func Strays(ctx context.Context, store segment.Store, e fragment.Epoch) ([]string, error) {
	c, err := listChain(ctx, store, e)
	if err != nil {
		return nil, err
	}
	return c.strays, nil
}

// Foreign returns the problem for a key or prefix that is not wpd's.
func Foreign(key, detail string) Problem {
	return Problem{Kind: NoteForeign, Object: key, Detail: detail}
}
