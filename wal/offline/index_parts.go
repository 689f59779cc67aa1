package offline

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// partChecks reads both copies of the parts of indexes. Roots share parts, and each is read once.
type partChecks struct {
	store segment.Store
	sure  func(ctx context.Context) (bool, error) // as Part.Sure; nil: all must be there
	count func(size int64)                        // gets each object that is there; may be nil
	done  map[checked.PartID]bool
}

// check returns a problem for each copy that is damaged or missing. root may be nil.
// Errors: those of sure; the store's.
func (k *partChecks) check(ctx context.Context, root *indexstore.Root) (found []Problem, err error) {
	if k.done == nil {
		k.done = make(map[checked.PartID]bool)
	}
	for _, part := range root.Parts() {
		if k.done[part.ID] {
			continue
		}
		problems, err := k.checkCopies(ctx, root.Epoch, part.ID)
		if err != nil {
			return nil, err
		}
		k.done[part.ID] = true
		detail := "; both copies of this index part are lost"
		if len(problems) == 1 && problems[0].Kind != KindNewer {
			detail = "; it is one of two copies of an index part, whose keys end in -a and -b: copy the other one to this key"
			problems[0].fromTwin(part.ID.Keys(root.Epoch))
		}
		for _, p := range problems {
			p.Detail += detail
			found = append(found, p)
		}
	}
	return found, nil
}

func (k *partChecks) checkCopies(ctx context.Context, e fragment.Epoch, id checked.PartID) (found []Problem, err error) {
	for _, key := range id.Keys(e) {
		var data []byte
		problems, err := confirmed(ctx, k.sure, func() (_ []Problem, err error) {
			data, err = indexstore.ReadCopy(ctx, k.store, key, id)
			return objectProblem(key, err)
		})
		if err != nil {
			return nil, err
		}
		if len(data) > 0 && k.count != nil {
			k.count(int64(len(data)))
		}
		found = append(found, problems...)
	}
	return found, nil
}
