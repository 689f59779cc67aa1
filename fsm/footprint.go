package fsm

// Footprint sums up the records of logs, for an estimate of their memory. No command depends on it.
type Footprint struct {
	Logs int64
	// Bytes is about what the records hold beyond a fixed part and a first extent: names, attributes, holds and so on.
	Bytes int64
}

// Footprints returns the sums for all logs, including the internal ones, and for the copies in the trash.
func Footprints(s *State) (logs, trash Footprint) { return s.logsFootprint, s.trashFootprint }

// The bytes of the parts of a record, without their strings.
const (
	extentBytes   = 40
	sharedBytes   = 80
	snapshotBytes = 96
	smallBytes    = 32 // a hold, an ancestor or a span of a large value
)

// add counts a record in with the sign 1, and out with -1.
func (f *Footprint) add(l *Log, sign int64) {
	n := len(l.Name) + len(l.Creator) + len(l.Config.Zone) + len(l.Config.Attributes) + len(l.Config.Topic.Settings)
	n += max(len(l.Extents)-1, 0) * extentBytes
	n += len(l.ValueSpans) * smallBytes
	for _, run := range l.packed {
		n += len(run)
	}
	for _, h := range l.Holds {
		n += smallBytes + len(h.Name)
	}
	for _, x := range l.Snapshots {
		n += snapshotBytes + len(x.Metadata)
	}
	if l.Import != nil {
		n += len(l.Import.Source)
	}
	if l.Fork != nil {
		n += len(l.Fork.Shared) * sharedBytes
		for _, a := range l.Fork.Ancestors {
			n += smallBytes + len(a.Name)
		}
	}
	f.Logs += sign
	f.Bytes += sign * int64(n)
}

func (f *Footprint) addItem(t *TrashItem, sign int64) {
	for _, l := range t.Logs {
		f.add(l.Log, sign)
	}
}

// storeTrashItem puts an item in, or in the place of what it was. It leaves trashLinks as they are.
func storeTrashItem(s *State, t *TrashItem) {
	if old, replaced := s.trash.ReplaceOrInsert(t); replaced {
		s.trashFootprint.addItem(old, -1)
	}
	s.trashFootprint.addItem(t, 1)
}
