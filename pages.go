package wpd

import "iter"

// pages yields the items of a listing that is paged by a key, such as the name. It ends after an error.
func pages[T, K any](page func(after K) ([]T, error), key func(T) K) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var after K
		for {
			items, err := page(after)
			if err != nil {
				yield(*new(T), err)
			}
			if err != nil || len(items) == 0 {
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			after = key(items[len(items)-1])
		}
	}
}
