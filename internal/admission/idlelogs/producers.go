package idlelogs

import "github.com/wpd-io/wpd/fragment"

// Producers is what only the table of an evicted log knew of its producers. It holds for one attachment.
type Producers struct {
	Given  uint64   // how many ids were given out
	Reused []Reused // the closed ones come first, oldest first
}

// Reused is an anonymous producer that is closed, or whose epoch was raised in memory for its next writer.
type Reused struct {
	ID     fragment.ProducerID
	Epoch  fragment.ProducerEpoch
	Closed bool
}
