package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// A mark says that a run has found no intact version of an object. Later runs look for one in the cluster's bucket,
// and the loss is not reported again for older runs. A mark goes when its object is repaired, or no run needs it.

// marksAtOnce bounds the marked objects that are read at the same time. No index tells their sizes.
const marksAtOnce = 8

// readMarks returns the keys of the marked objects.
func readMarks(ctx context.Context, store segment.Store) (map[string]bool, error) {
	marked := make(map[string]bool)
	return marked, eachKey(ctx, store, damagedPrefix, func(key string) { marked[strings.TrimPrefix(key, damagedPrefix)] = true })
}

func (p *pass) mark(ctx context.Context, key string) error {
	if p.suspect[key] {
		return nil
	}
	if err := p.Target.Create(ctx, damagedPrefix+key, []byte("\n")); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("mark %s as damaged: %w", key, err)
	}
	return nil
}

func (p *pass) unmark(ctx context.Context, key string) error {
	if !p.suspect[key] {
		return nil
	}
	return p.Target.Delete(ctx, damagedPrefix+key)
}

// someRepaired reports whether the source has a marked object intact, and the target has not.
func (p *pass) someRepaired(ctx context.Context) (bool, error) {
	var found atomic.Bool
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(marksAtOnce)
	for key := range p.suspect {
		g.Go(func() error {
			inSource, err := p.isIntact(ctx, p.Source, key)
			if err != nil || !inSource {
				return err
			}
			inTarget, err := p.isIntact(ctx, p.Target, key)
			if !inTarget {
				found.Store(true)
			}
			return err
		})
	}
	err := g.Wait()
	return found.Load(), err
}

// isIntact checks an object of a chain as far as that is possible without its index. It is false for a gap, and any other key.
func (p *pass) isIntact(ctx context.Context, store segment.Store, key string) (bool, error) {
	var o chainmeta.Object
	if e, n, err := fragment.ParseChainKey(key); err == nil {
		o = chainmeta.Object{Epoch: e, ID: fragment.ObjectID{N: n}, Kinds: []fragment.Kind{fragment.KindOpening, fragment.KindFragment, fragment.KindSeal}}
	} else if e, id, err := fragment.ParsePackKey(key); err == nil && id.N > 0 {
		o = chainmeta.Data(e, id)
	}
	if o.Kinds != nil {
		l, err := p.load(ctx, store, o)
		return err == nil && l.damage == nil, err
	}
	if !strings.HasPrefix(key, "index/") && !strings.HasPrefix(key, fragment.PacksPrefix()) {
		return false, nil
	}
	var err error
	if _, part, isPart := checked.ParsePartKey(key); isPart {
		_, err = readChecked(ctx, store, key, part.Check)
	} else {
		_, err = readAs(ctx, store, key, indexstore.Decode)
	}
	if errs.Damaged(err) {
		return false, nil
	}
	return err == nil, err
}

// deleteDeadMarks deletes the marks of the objects that are dead at the collection point.
func (p *pass) deleteDeadMarks(ctx context.Context, point *fsm.State) error {
	if len(p.suspect) == 0 {
		return nil
	}
	keys := slices.Sorted(maps.Keys(p.suspect))
	dead := make(map[string]bool)
	for o, err := range collect.Garbage(ctx, givenKeys{p.Target, keys}, point) {
		switch {
		case err == nil:
			dead[o.Key] = true
		case !errs.Has[*collect.IndexError](err):
			return err
		}
	}
	for _, key := range keys { // openings and seals are never garbage
		if e, _, err := fragment.ParseChainKey(key); err == nil {
			c, known := point.Chain(e)
			dead[key] = dead[key] || known && c.Retired
		}
	}
	return deleteWhere(ctx, p.Target, damagedPrefix, func(key string) bool { return dead[strings.TrimPrefix(key, damagedPrefix)] })
}

// givenKeys is a store that lists some sorted keys in place of its own.
type givenKeys struct {
	segment.Store
	keys []string
}

func (g givenKeys) List(_ context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, key := range g.keys {
			if strings.HasPrefix(key, prefix) && key > after && !yield(key, nil) {
				return
			}
		}
	}
}
