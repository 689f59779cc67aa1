package offline

import (
	"context"

	"github.com/wpd-io/wpd/internal/indexstore"
	"github.com/wpd-io/wpd/segment"
)

// partChecks reads both copies of the parts of indexes. Roots share parts, and each is read once.
type partChecks struct {
	store segment.Store
	sure  func(ctx context.Context) (bool, error) // as Part.Sure; nil: all must be there
	count func(size int64)                        // gets each object that is there; may be nil
	done  map[string]bool                         // by key
}

// check returns a problem for each copy that is damaged or missing. root may be nil.
// Errors: those of sure; the store's.
func (k *partChecks) check(ctx context.Context, root *indexstore.Root) (found []Problem, err error) {
	if k.done == nil {
		k.done = make(map[string]bool)
	}
	for c := range root.Copies() {
		if k.done[c.Key] {
			continue
		}
		var size int64
		problems, err := confirmed(ctx, k.sure, func() (_ []Problem, err error) {
			size, err = c.Read(ctx, k.store)
			return objectProblem(c.Key, err)
		})
		if err != nil {
			return nil, err
		}
		k.done[c.Key] = true
		if size > 0 && k.count != nil {
			k.count(size)
		}
		for _, p := range problems {
			p.Detail += "; it is one of two copies of an index part, whose keys end in -a and -b: copy the other one to this key"
			found = append(found, p)
		}
	}
	return found, nil
}
