package logbudget

import "github.com/wpd-io/wpd/fragment"

// IdleProducers is what only the table of an evicted log knew of its producers. It holds for one attachment.
type IdleProducers struct {
	Given  uint64       // how many ids were given out
	Reused []IdleReused // the closed ones come first, oldest first
}

// IdleReused is an anonymous producer that is closed, or whose epoch was raised in memory for its next writer.
type IdleReused struct {
	ID     fragment.ProducerID
	Epoch  fragment.ProducerEpoch
	Closed bool
}
