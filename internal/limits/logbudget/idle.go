package logbudget

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// IdlePolicy says when a node stops spending memory and work on a log that is not used.
//
// A node first evicts the log from its table, which costs nothing to undo. The log stays attached, so every
// index of its chain still has its state. Once most logs of a chain are idle, the writer replaces the chain.
// They then cost only their metadata, but the next append to each needs a new attachment.
type IdlePolicy struct {
	// Resident is how many logs a node keeps in its table, however long they are unused.
	Resident int
	// Sweep is the interval at which a node with more logs evicts those that were not used since the last sweep.
	Sweep time.Duration
	// Idle is how long a log must stay evicted to count as idle. Attachments are finite and each adds an extent, so
	// a log that keeps returning must stay attached. A new log counts at once: that is one in its first attachment,
	// or in the one with its first entry.
	Idle time.Duration
	// PerChain is the least number of idle logs for which a chain is replaced, which pauses its other logs.
	PerChain int
}

// IdleLimits is the policy in use. Tests lower it before they start a node.
var IdleLimits = IdlePolicy{Resident: 10_000, Sweep: 2 * time.Second, Idle: 24 * time.Hour, PerChain: 1 << 14}

// IdleProducers is what only the table of an evicted log knew of its producers. It holds for one attachment.
// Package chains keeps it, and must not import package producers, because package reading imports chains.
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
