package postgres

// XID is a transaction's ID. Its upper half is the epoch, which counts how often the lower half has wrapped
// around. Commit records, and so PostgreSQL's recovery, know only the lower half.
type XID uint64

func (x XID) epoch() uint32 { return uint32(x >> 32) }

// nearest returns the ID with the given lower half that is closest to x. PostgreSQL keeps all IDs in use within 2³¹.
func (x XID) nearest(lower uint32) XID {
	return x + XID(int32(lower-uint32(x)))
}

// nextXID returns the first ID that was unused at a checkpoint, if the record is one.
func (r *walRecord) nextXID() (XID, bool) {
	const nextXIDAt = 24
	if !r.is(managerWAL, kindShutdownCheckpoint, kindCheckpoint) {
		return 0, false
	}
	_, data := r.join()
	if len(data) < nextXIDAt+8 {
		return 0, false
	}
	return XID(le.Uint64(data[nextXIDAt:])), true
}
