package fsm

import (
	"iter"

	"github.com/google/btree"
)

// degree of the trees: nodes of up to 63 pointers, half a kilobyte.
const degree = 32

// tree is a *btree.BTreeG. If State named that type, the compiler would compile all of its
// methods again, for each element type, in every package that can reach a State.
type tree[T any] interface {
	Get(key T) (T, bool)
	Max() (T, bool)
	Len() int
	ReplaceOrInsert(item T) (T, bool)
	Delete(item T) (T, bool)
	Ascend(yield btree.ItemIteratorG[T])
	AscendGreaterOrEqual(from T, yield btree.ItemIteratorG[T])
	DescendLessOrEqual(from T, yield btree.ItemIteratorG[T])
	AscendRange(from, to T, yield btree.ItemIteratorG[T])
}

func newTree[T any](less func(a, b T) bool) tree[T] { return btree.NewG(degree, less) }

func cloneTree[T any](t tree[T]) tree[T] { return t.(*btree.BTreeG[T]).Clone() }

func ascend[T any](t tree[T]) iter.Seq[T] {
	return func(yield func(T) bool) { t.Ascend(yield) }
}
