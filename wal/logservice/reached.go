package logservice

// ReachedError marks the error of a dial that has reached a node. The address is then right, and a server runs there.
type ReachedError struct{ Err error }

func (e *ReachedError) Error() string { return e.Err.Error() }

func (e *ReachedError) Unwrap() error { return e.Err }
