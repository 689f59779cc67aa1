package fsm

// WithChains returns a copy of s with other records for some chains, as a recovery has found them in the bucket.
// The caller must restore the invariants before it stores the result. Like Freeze, it must not overlap with another
// use of s.
func WithChains(s *State, chains []Chain) *State {
	copied := s.Freeze().s
	for _, c := range chains {
		copied.highestEpoch = max(copied.highestEpoch, c.Epoch)
		copied.putChain(&c)
	}
	return copied
}
