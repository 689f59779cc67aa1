package segment

import (
	"context"
	"fmt"
	"io/fs"
	"iter"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// Scanned is what a scan finds at one position of a chain.
type Scanned struct {
	N    uint64
	Key  string
	Size int64 // of the object, in bytes
	// Kind is the object's kind, or 0 if it is unknown. It is known for most damaged objects too, because both header
	// and footer record it.
	Kind      fragment.Kind
	Head      fragment.Head       // zero if Damage is not nil
	Directory *fragment.Directory // nil if Damage is not nil
	// Damage says why the object can't be used: a *fragment.CorruptError, a *MisplacedError, a *fragment.VersionError,
	// or one that matches fs.ErrNotExist. Damage to slices only is in Contents.
	Damage   error
	Contents []Content // as far as they were asked for
	Note     any       // of ScanOptions.Visit
	// Beyond means that the position lies after the seal, or after the first hole of an unsealed chain. The object is
	// not part of the chain, or not yet.
	Beyond bool
}

// Content is what could be read of a slice.
type Content struct {
	fragment.Slice
	Batches []fragment.Batch
	Damage  []Damage
	Err     error // nil if the slice is whole
}

// ScanOptions says what a scan reads of each object.
type ScanOptions struct {
	// Whole reads whole objects and checks every byte of them.
	Whole bool
	// Only selects one attachment whose slices are read when Whole is not set. Zero selects none.
	Only Stay
	// Ahead is how many objects are read at the same time; the scan holds no
	// more of them than that. Default 32, or 6 with Whole or Only.
	Ahead int
	// Durable is the highest object that is known to have been durable from a source outside the chain, such as an
	// index.
	Durable uint64
	// From makes ScanChain go on with this object after the opening. It reads none of
	// the objects between them, which may have been collected. 0: it skips none.
	From uint64
	// Seal is the position of the seal according to the metadata, or 0. ScanChain ends the chain there whatever it
	// finds, and reports an earlier seal as damage.
	Seal uint64
	// Visit is called for every object, from several goroutines, before it is
	// handed out. May be nil.
	Visit func(x *Scanned)
}

func (o ScanOptions) ahead() int {
	switch {
	case o.Ahead > 0:
		return o.Ahead
	case o.Whole || o.Only != (Stay{}):
		return 6
	}
	return walkers
}

// ScanRange reads objects [from, to) of a chain, which are known to be part of
// it, in order: what is missing is damage. An error means that the store did
// not answer, and ends the scan. Only Cluster (zero: any) and Epoch of the
// chain are looked at.
func ScanRange(ctx context.Context, store Store, c Chain, from, to uint64, o ScanOptions) iter.Seq2[*Scanned, error] {
	return inOrder(ctx, o.ahead(), Listing{Runs: []Run{{from, to}}}.all(), loader{store: store, chain: c, opts: o}.load)
}

// inOrder runs f for numbers, up to ahead of them at the same time, and yields
// the results in order. The first error is the last thing it yields.
func inOrder[T any](ctx context.Context, ahead int, numbers iter.Seq[uint64], f func(ctx context.Context, n uint64) (T, error)) iter.Seq2[T, error] {
	type job struct {
		done   chan struct{}
		result T
		err    error
	}
	return func(yield func(T, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		next, stop := iter.Pull(numbers)
		defer stop()
		var queue []*job
		for {
			for len(queue) < ahead {
				n, ok := next()
				if !ok {
					break
				}
				j := &job{done: make(chan struct{})}
				wg.Go(func() {
					defer close(j.done)
					j.result, j.err = f(ctx, n)
				})
				queue = append(queue, j)
			}
			if len(queue) == 0 {
				return
			}
			j := queue[0]
			queue[0], queue = nil, queue[1:]
			<-j.done
			if !yield(j.result, j.err) || j.err != nil {
				return
			}
		}
	}
}

// loader reads single objects of a chain.
type loader struct {
	store Store
	chain Chain
	opts  ScanOptions
	job   fragment.Job // not zero: it reads packs of this job instead
}

// load reads an object. Damage is part of the result.
func (l loader) load(ctx context.Context, n uint64) (*Scanned, error) {
	name := checked.At(l.chain.Cluster, l.chain.Epoch, fragment.ObjectID{Job: l.job, N: n})
	x, err := checked.Twice(func() (*Scanned, error) { return l.read(ctx, name) })
	switch verdict := checked.VerdictOf(err); {
	case verdict == checked.Unanswered:
		return nil, err
	case verdict == checked.Missing:
		x.Damage = fmt.Errorf("%s is missing: %w", x.Key, fs.ErrNotExist)
	case x.Directory == nil:
		x.Damage = err
	}
	if l.opts.Visit != nil {
		l.opts.Visit(x)
	}
	return x, nil
}

// read reads an object once. If only slices are damaged, the result has its directory and contents beside the error.
func (l loader) read(ctx context.Context, name checked.Name) (*Scanned, error) {
	depth := checked.Directory
	if l.opts.Whole {
		depth = checked.Whole
	}
	o, err := checked.ReadOnce(ctx, l.store, name, depth)
	x := &Scanned{N: name.ID.N, Key: name.Key, Size: o.Size}
	if checked.VerdictOf(err) == checked.Misplaced {
		return x, err
	}
	if o.Directory == nil {
		head, unread := headOfDamaged(ctx, l.store, name, o)
		x.Kind = head.Kind
		if unread != nil {
			return x, unread
		}
		return x, err
	}
	x.Kind = o.Head.Kind
	if x.Contents, err = l.contents(ctx, &o); err != nil {
		return x, err
	}
	x.Head = o.Head
	x.Directory = o.Directory
	for _, c := range x.Contents {
		if c.Err != nil {
			return x, c.Err
		}
	}
	return x, nil
}

// contents reads the slices that the options ask for. Errors: the store's.
func (l loader) contents(ctx context.Context, o *checked.Object) (all []Content, _ error) {
	for i, s := range o.Directory.Slices {
		switch {
		case o.Batches != nil:
			all = append(all, Content{Slice: s, Batches: o.Batches[i]})
		case l.opts.Whole || l.opts.Only == Stay{Log: s.Log, Attachment: s.Attachment}:
			body, err := o.Range(ctx, l.store, int(s.Offset), int(s.Length))
			if err != nil {
				return nil, err
			}
			all = append(all, readContent(o.Key, o.Head.Epoch, s, body))
		}
	}
	return all, nil
}

// readContent checks a slice, and salvages the intact batches of a damaged one.
func readContent(key string, e fragment.Epoch, s fragment.Slice, b []byte) Content {
	c := Content{Slice: s}
	if c.Batches, c.Err = s.Read(e, b); c.Err == nil {
		return c
	}
	c.Err = fragment.At(c.Err, key, 0)
	saved := salvage(key, e, Stay{Log: s.Log, Attachment: s.Attachment}, fragment.Row{
		Offset: s.Offset, Length: s.Length, First: s.First, Count: uint64(s.End() - s.First), TimeMin: s.TimeMin, TimeMax: s.TimeMax,
	}, b)
	c.Batches, c.Damage = saved.Batches, saved.Damage
	return c
}
