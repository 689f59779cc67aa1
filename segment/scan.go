package segment

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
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

// MisplacedError: a valid wpd object is stored under the wrong key. It matches fragment.ErrCorrupt.
type MisplacedError struct {
	Object  string
	Kind    fragment.Kind
	Epoch   fragment.Epoch
	N       uint64
	Cluster fragment.ClusterID
}

func (e *MisplacedError) Error() string {
	return fmt.Sprintf("%s holds what belongs elsewhere: a %s, object %d of chain %d of cluster %s",
		e.Object, e.Kind, e.N, uint64(e.Epoch), e.Cluster)
}

// Is makes every MisplacedError a fragment.ErrCorrupt.
func (e *MisplacedError) Is(target error) bool { return target == fragment.ErrCorrupt }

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

// load reads an object. One that fails its checks is read once more, in case it was damaged in transit. Damage is part
// of the result.
func (l loader) load(ctx context.Context, n uint64) (*Scanned, error) {
	var x *Scanned
	for range 2 {
		x = &Scanned{N: n, Key: fragment.ObjectID{Job: l.job, N: n}.Key(l.chain.Epoch)}
		err := l.read(ctx, x)
		var version *fragment.VersionError
		switch {
		case err == nil:
		case errors.Is(err, fs.ErrNotExist):
			x.Damage = fmt.Errorf("%s is missing: %w", x.Key, fs.ErrNotExist)
		case errors.Is(err, fragment.ErrCorrupt), errors.As(err, &version):
			x.Damage, x.Head, x.Directory, x.Contents = fragment.At(err, x.Key, 0), fragment.Head{}, nil, nil
		default:
			return nil, errs.Object("read", x.Key, err)
		}
		if x.whole() {
			break
		}
	}
	if l.opts.Visit != nil {
		l.opts.Visit(x)
	}
	return x, nil
}

// whole says whether nothing that was read of the object is damaged.
func (x *Scanned) whole() bool {
	for _, c := range x.Contents {
		if c.Err != nil {
			return false
		}
	}
	return !errors.Is(x.Damage, fragment.ErrCorrupt)
}

func (l loader) read(ctx context.Context, x *Scanned) error {
	length := int64(peekBytes)
	if l.opts.Whole {
		length = fragment.ObjectBytesMax + 1
	}
	b, size, err := l.store.ReadRange(ctx, x.Key, 0, length)
	if err != nil {
		return err
	}
	x.Size = size
	head, err := fragment.DecodeHead(b)
	if err != nil {
		return errors.Join(err, l.footKind(ctx, x))
	}
	isPack, wantPack := head.Kind == fragment.KindPack, !l.job.IsZero()
	wrongKind := isIndex(head.Kind) || isPack != wantPack
	wrongPlace := head.Epoch != l.chain.Epoch || head.N != x.N || head.Job() != l.job
	wrongCluster := !l.chain.Cluster.IsZero() && head.Cluster != l.chain.Cluster
	if wrongKind || wrongPlace || wrongCluster {
		return &MisplacedError{x.Key, head.Kind, head.Epoch, head.N, head.Cluster}
	}
	x.Kind, x.Head = head.Kind, head
	if int64(head.Len()) != size {
		return &fragment.CorruptError{Offset: min(size, int64(head.Len())), Reason: fmt.Sprintf("object has %d bytes, its header says %d", size, head.Len())}
	}
	offset, tailLen := head.Directory()
	tail, err := l.bytes(ctx, x.Key, b, offset, tailLen)
	if err != nil {
		return err
	}
	if x.Directory, err = fragment.DecodeDirectory(head, b, tail); err != nil {
		return err
	}
	for _, s := range x.Directory.Slices {
		if l.opts.Whole || s.Log == l.opts.Only.Log && s.Attachment == l.opts.Only.Attachment {
			body, err := l.bytes(ctx, x.Key, b, int(s.Offset), int(s.Length))
			if err != nil {
				return err
			}
			x.Contents = append(x.Contents, readContent(x.Key, head.Epoch, s, body))
		}
	}
	return nil
}

// bytes returns a range of an object whose first bytes were read already.
func (l loader) bytes(ctx context.Context, key string, b []byte, offset, length int) ([]byte, error) {
	if offset+length <= len(b) {
		return b[offset : offset+length], nil
	}
	b, _, err := l.store.ReadRange(ctx, key, int64(offset), int64(length))
	return b, err
}

// footKind sets x.Kind from the footer of an object whose header is damaged.
func (l loader) footKind(ctx context.Context, x *Scanned) error {
	if x.Size < fragment.FootLen {
		return nil
	}
	b, _, err := l.store.ReadRange(ctx, x.Key, x.Size-fragment.FootLen, fragment.FootLen)
	if err != nil {
		return err
	}
	if f, ok := fragment.ReadFooter(b); ok && f.Epoch == l.chain.Epoch && f.N == x.N {
		x.Kind = f.Kind
	}
	return nil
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
