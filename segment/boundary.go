package segment

// Boundary returns the last fragment from which anything can be acknowledged or shown until Options.Lease returns true
// again. It must return false during the call. Later appends go into later fragments. Errors: those of Append.
func (w *Writer) Boundary() (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return 0, w.err
	}
	if w.journal != nil && !w.open.empty() { // the journals have its records
		w.closeLocked(false)
	}
	return w.open.n - 1, nil
}
