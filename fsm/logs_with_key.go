package fsm

import (
	"bytes"
	"cmp"
	"iter"

	"github.com/wpd-io/wpd/fragment"
)

// keyLink says that a key is among the Keys of a log.
type keyLink struct {
	key fragment.KeyID
	log fragment.LogID
}

func (a keyLink) less(b keyLink) bool {
	return cmp.Or(bytes.Compare(a.key[:], b.key[:]), cmp.Compare(a.log, b.log)) < 0
}

// LogsWithKey yields, by id, the logs that have a key among their Keys. Like the other functions here, it leaves out the trash.
func LogsWithKey(s *State, key fragment.KeyID) iter.Seq[*Log] {
	return func(yield func(*Log) bool) {
		s.keyLinks.AscendGreaterOrEqual(keyLink{key: key}, func(k keyLink) bool {
			if k.key != key {
				return false
			}
			l, _ := s.Log(k.log)
			return yield(l)
		})
	}
}

// KeyInUse reports whether any log needs a key.
func KeyInUse(s *State, key fragment.KeyID) bool {
	last := keyLink{key: key, log: ^fragment.LogID(0)}
	var used bool
	s.keyLinks.DescendLessOrEqual(last, func(k keyLink) bool {
		used = k.key == key
		return false
	})
	return used
}

// KeysInUse yields each key that a log needs, once.
func KeysInUse(s *State) iter.Seq[fragment.KeyID] {
	return func(yield func(fragment.KeyID) bool) {
		var last fragment.KeyID
		s.keyLinks.Ascend(func(k keyLink) bool {
			repeated := k.key == last
			last = k.key
			return repeated || yield(k.key)
		})
	}
}

// KeyCount returns the number of KeysInUse.
func KeyCount(s *State) int { return s.counts.keys }
