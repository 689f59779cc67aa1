package wpd

import "iter"

// pages yields the items of a listing that is paged by name. It ends after an error.
func pages[T any](page func(after string) ([]T, error), name func(T) string) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for after := ""; ; {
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
			after = name(items[len(items)-1])
		}
	}
}
