package fsm

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// The metadata hold only the ids of keys. A key in them would outlive its erasure in old checkpoints.

// LevelKeyOwner is the feature level at which a key store records its owner, and takes new data keys.
const LevelKeyOwner uint64 = 5

// Keys returns the keys that reading the log takes: its own, then those of the entries that it
// shares. A log that is not encrypted has none.
func (l *Log) Keys() (all []fragment.KeyID) {
	if l.Config.Key.IsZero() {
		return nil
	}
	all = append(all, l.Config.Key)
	if b := l.Base; b != nil && !b.Key.IsZero() && b.Key != l.Config.Key {
		all = append(all, b.Key)
	}
	for _, x := range l.Shared() {
		if !x.Key.IsZero() && !slices.Contains(all, x.Key) {
			all = append(all, x.Key)
		}
	}
	for _, x := range l.Snapshots {
		if !x.Key.IsZero() && !slices.Contains(all, x.Key) {
			all = append(all, x.Key)
		}
	}
	return all
}

// KeyUsers returns the names of the logs that need each key, by KeyID.String; nil if no log is encrypted.
func (s *State) KeyUsers() (users map[string][]string) {
	for l := range s.Logs("") {
		if _, isData := SnapshotOwner(l.Name); isData || IsBase(l.Name) { // the log that it belongs to has its key too
			continue
		}
		for _, id := range l.Keys() {
			if users == nil {
				users = make(map[string][]string)
			}
			users[id.String()] = append(users[id.String()], l.Name)
		}
	}
	for item := range s.Trash() {
		for _, id := range item.Keys() {
			if users == nil {
				users = make(map[string][]string)
			}
			users[id.String()] = append(users[id.String()], item.Name()+" (in the trash)")
		}
	}
	return users
}

// HasKey reports whether a key is the own key of a log that exists.
func (s *State) HasKey(id fragment.KeyID) bool {
	for l := range LogsWithKey(s, id) {
		if l.Config.Key == id && !Internal(l.Name) {
			return true
		}
	}
	return false
}

// CheckCreation returns why Apply would refuse the new log of NewCreateLog, NewForkLog, NewForkTopic, NewCreateImport or
// NewCreateTopic now. It spares a key for a log that will not come to be.
func (s *State) CheckCreation(c *fsmpb.Command) error {
	if create := c.GetCreateImport(); create != nil {
		_, err := s.planImport(create)
		return err
	}
	if c.GetCreateTopic() != nil || c.GetForkTopic() != nil {
		return s.CheckTopicCommand(c)
	}
	_, err := s.checkNewLog(cmp.Or(c.GetCreateLog(), c.GetForkLog().GetCreate()))
	return err
}

func keyProto(k fragment.KeyID) []byte {
	if k.IsZero() {
		return nil
	}
	return append([]byte(nil), k[:]...) // k[:] would move every k to the heap, also the zero one
}

func keyOf(b []byte) (k fragment.KeyID) {
	copy(k[:], b)
	return k
}
