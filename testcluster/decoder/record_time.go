package decoder

type (
	// Bound is the largest timestamp that some records may have, if Known.
	Bound struct {
		Known  bool
		Millis int64
	}
	// Step bounds the timestamps of a log's records before End.
	Step struct {
		End    uint64
		Millis int64
	}
)

// recordTimes reads the section that adds bounds to slices and rows, and steps to states.
func (o *Object) recordTimes(c *cursor) {
	bound := func(appended int64) Bound { return Bound{true, appended/1000 + c.zigzag()} }
	sparse(c, o.Slices, func(s *Slice) { s.RecordTime = bound(s.TimeMax) })
	var x Index
	if o.Index != nil {
		x = *o.Index
	}
	sparse(c, x.Logs, func(l *IndexLog) {
		sparse(c, l.Rows, func(r *Row) { r.RecordTime = bound(r.TimeMax) })
	})
	steps := func(s *State) {
		end := uint64(1)
		s.Steps = list(c, func() Step {
			end += c.uvarint()
			return Step{end, bound(s.Time).Millis}
		})
		must(len(s.Steps) >= 1 && len(s.Steps) <= 4, "%d steps of record times", len(s.Steps))
	}
	sparse(c, o.States, steps)
	sparse(c, x.States, steps)
}
