package compaction

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

const (
	// A fragment is copied if it has fewer bytes than fragmentBytesMin, or if its live
	// slices average fewer than sliceBytesMin: a reader would pay more for requests than for bytes.
	fragmentBytesMin = segment.FragmentBytesEfficient
	sliceBytesMin    = segment.SliceBytesEfficient
	// packBytesMin is the least size of a pack that ends because the next log has another retention.
	packBytesMin = 256 << 10
	// briefRetention is the age limit up to which entries are trimmed about as soon as a cycle would compact them.
	briefRetention = fragment.Micros(15 * time.Minute / time.Microsecond)
	// soon is how long a sparse object is left alone if retention is about to trim the rest.
	soon = fragment.Micros(24 * time.Hour / time.Microsecond)
)

// action is what a job does with an object.
type action int

const (
	keep       action = iota
	wait              // keep it for now: it is sparse, but the rest expires soon
	drop              // nothing in it is live
	copySmall         // reading it where it is costs too many requests
	copySparse        // most of it is dead
	mergePack         // its sorted run is merged with others
)

// policy decides about the objects of one run.
type policy struct {
	// eager copies every object with a dead batch, because an operator may need that destroyed, or it may be
	// a value that cleaning has replaced. A compacted index no longer says whose the dead slices are.
	eager  bool
	merged map[fragment.Job]bool // see run.merged
}

func (p policy) decide(o *object) action {
	switch {
	case o.slices == 0:
		return drop
	case o.dates:
		return keep
	case o.id.Job.IsZero() && (o.bytes < fragmentBytesMin || o.hasSmallSlices()):
		return copySmall
	case p.merged[o.id.Job] && o.mergeable():
		return mergePack
	case !p.sparse(o, o.live):
		return keep
	case o.lasting || p.eager:
		return copySparse
	}
	return wait
}

// sparse reports whether copying an object with so many live bytes frees enough: half of
// it, or anything if an operator asked.
func (p policy) sparse(o *object, live uint64) bool {
	if p.eager {
		return live < o.bytes
	}
	return live*2 < o.bytes
}

// expiresSoon reports whether retention will probably trim all of a row soon. A size limit
// says nothing about time, so it counts only while it has trimmed the log lately.
func expiresSoon(l *fsm.Log, row fragment.Row, now fragment.Micros) bool {
	if h, held := l.TrimLimit(); held && h.From < row.End() {
		return false
	}
	c := l.Config
	return c.RetentionAge > 0 && c.RetentionAge < now+soon-min(row.TimeMax, now) || c.RetentionBytes > 0 && l.Expired > now-soon
}
