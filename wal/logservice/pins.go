package logservice

import "time"

// A pin keeps a snapshot of a log from being replaced while a client restores from it.
//
// A pin is a lease that all readers of the snapshot share. No call releases it, so a reader that dies leaves nothing behind.

const (
	// PinInterval is how often a reader repeats its call.
	PinInterval = 10 * time.Second
	// PinLease is how long a pin lasts after a call, at most. It is short, because a quick read holds back trims for that long.
	PinLease = time.Minute
	// PinAgeMax is the age of a snapshot at which its pin ends, so that no reader holds back trims for ever.
	PinAgeMax = 24 * time.Hour
)
