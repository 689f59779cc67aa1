package segment

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// cachedStepsBytes is what the steps of a slice take in the cache, besides their own bytes.
const cachedStepsBytes = 48

// Steps returns the steps of a pack, from its directory. Errors: those of checked.Read.
func (r *Reader) Steps(ctx context.Context, c Chain, pack fragment.ObjectID) (fragment.PackSteps, error) {
	key := cacheKey{epoch: c.Epoch, n: pack.N, job: pack.Job} // no slice lies at offset 0
	if x := r.cache.touch(key); x != nil {
		return x.steps, nil
	}
	name := checked.At(c.Cluster, c.Epoch, pack)
	got, err := r.once(ctx, "steps of "+name.Key, func(ctx context.Context) (any, error) {
		if x := r.cache.touch(key); x != nil { // cached in the meantime
			return x.steps, nil
		}
		o, err := checked.Read(ctx, r.store, name, checked.Directory)
		if err != nil {
			return nil, err
		}
		x := &cached{key: key, steps: o.Directory.Steps(), class: classIndex}
		for _, s := range x.steps {
			x.bytes += cachedStepsBytes + int64(len(s))
		}
		r.cache.insert(x)
		return x.steps, nil
	})
	if err != nil {
		return nil, err
	}
	return got.(fragment.PackSteps), nil
}
