package collect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

const (
	// deletesAtOnce bounds the requests of a sweep.
	deletesAtOnce = 32
	// failuresMax is after how many failed deletions a sweep leaves the rest of a directory
	// alone. Locked objects then hold up no others, and a missing permission costs few requests.
	failuresMax = 32
)

// Store is a bucket from which objects can be deleted.
type Store interface {
	segment.Store
	// Delete removes an object. It is no error if there is none.
	Delete(ctx context.Context, key string) error
}

// Result counts what a sweep deleted.
type Result struct{ Objects, Bytes uint64 }

// Sweep deletes what is dead in s, which must be the state of the collection point. admit is
// called before each deletion, from several goroutines; it may wait, and its error ends the
// sweep. A deletion that fails does not, and is reported at the end. The result is valid with an error too.
func Sweep(ctx context.Context, store Store, s *fsm.State, admit func(context.Context) error) (Result, error) {
	var objects, bytes atomic.Uint64
	var errs []error
	failed := failures{byDirectory: make(map[string]int)}
	g, sweeping := errgroup.WithContext(ctx)
	g.SetLimit(deletesAtOnce)
	for o, err := range Garbage(sweeping, store, s) {
		if sweeping.Err() != nil {
			break
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if failed.tooMany(o.Key) {
			continue
		}
		g.Go(func() error {
			if err := admit(sweeping); err != nil {
				return err
			}
			size, deletable, err := Inspect(sweeping, store, s.Cluster().ID, o.Key)
			if !deletable {
				return err
			}
			if err := store.Delete(sweeping, o.Key); err != nil {
				if sweeping.Err() == nil {
					failed.add(o.Key, err)
				}
				return nil
			}
			objects.Add(1)
			bytes.Add(uint64(size))
			return nil
		})
	}
	err := g.Wait()
	if err == nil {
		err = context.Cause(ctx)
	}
	return Result{Objects: objects.Load(), Bytes: bytes.Load()}, errors.Join(append(errs, failed.err(), err)...)
}

// failures counts the deletions of a sweep that failed. Safe for concurrent use.
type failures struct {
	mu          sync.Mutex
	byDirectory map[string]int
	count       int
	first       error
}

func (f *failures) add(key string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.byDirectory[path.Dir(key)]++
	if f.count++; f.count == 1 {
		f.first = fmt.Errorf("delete %s: %w", key, err)
	}
}

func (f *failures) tooMany(key string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byDirectory[path.Dir(key)] >= failuresMax
}

func (f *failures) err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count <= 1 {
		return f.first
	}
	return fmt.Errorf("%d deletions failed, among them: %w", f.count, f.first)
}

// Inspect returns the size of a dead object, and whether it is there and may be deleted. Under
// chains/, only an object whose header says that it is this very fragment may be: one that
// cannot be read might be a gap or a seal.
func Inspect(ctx context.Context, store segment.Store, cluster fragment.ClusterID, key string) (size int64, deletable bool, err error) {
	b, size, err := store.ReadRange(ctx, key, 0, fragment.HeadLen)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return 0, false, nil
	case err != nil:
		return 0, false, fmt.Errorf("read %s: %w", key, err)
	case !strings.HasPrefix(key, fragment.ChainsPrefix()):
		return size, true, nil
	}
	h, err := fragment.DecodeHead(b)
	return size, err == nil && h.Kind == fragment.KindFragment && h.Cluster == cluster && fragment.ChainKey(h.Epoch, h.N) == key, nil
}
