// Package health says when a node counts as sick, and for how long. Package cluster gathers the
// measurements, and takes the logs and the leadership from a sick node.
//
// It also has the probes by which nodes ask each other about a third, the name of the node that a call is meant
// for, and the signals on which a sick node's front ends send their clients away. Package rpc/peer carries the
// probes and the name. [Outage] follows the failures of a node's bucket.
//
// A verdict may be wrong, for example about a node that was paused for a moment. That costs one
// takeover. Safety never depends on a verdict: the seal protects entries, and reads ask the leader.
package health

import (
	"fmt"
	"time"
)

// Cause says why a node is sick. The numbers are sent on the wire; 0 means that it is well.
type Cause uint32

// The causes.
const (
	Silent      Cause = 1
	Paused      Cause = 2
	Bucket      Cause = 3
	DataDisk    Cause = 4
	JournalDisk Cause = 5
	CacheDisk   Cause = 6
)

// Causes lists all causes.
var Causes = []Cause{Silent, Paused, Bucket, DataDisk, JournalDisk, CacheDisk}

var causeTexts = map[Cause]struct{ name, symptom string }{
	Silent:      {"silent", "it stopped answering the other nodes"},
	Paused:      {"paused", "its process is paused or gets too little CPU time"},
	Bucket:      {"bucket", "its requests to the bucket fail or are much slower than those of the other nodes"},
	DataDisk:    {"data_disk", "the disk of its data directory hangs"},
	JournalDisk: {"journal_disk", "the disk of its journals hangs"},
	CacheDisk:   {"cache_disk", "the disk of its cache hangs"},
}

// String returns the cause's name in metrics and JSON. A later version's cause is "unknown".
func (c Cause) String() string {
	if t, ok := causeTexts[c]; ok {
		return t.name
	}
	return "unknown"
}

// Symptom describes the cause in a clause about the node.
func (c Cause) Symptom() string {
	if t, ok := causeTexts[c]; ok {
		return t.symptom
	}
	return fmt.Sprintf("the leader gives cause %d, which this version does not know", uint32(c))
}

// Verdict says that a node is sick.
type Verdict struct {
	Cause Cause     // the latest one that the leader found
	Since time.Time // by the leader's wall clock
	// Probation says that the node passes its checks. It still gets no logs, but serves its clients.
	Probation bool
}

// SickError is why a node takes no logs although it renews its lease.
type SickError struct{ Verdict }

func (e *SickError) Error() string {
	return fmt.Sprintf("it is sick since %s: %s", e.Since.UTC().Format(time.RFC3339), e.Cause.Symptom())
}

// Sick is a verdict about one boot of a node, with all that the next leader needs to uphold it.
type Sick struct {
	Verdict
	Identity string
	Boot     uint64
	Relapses uint32 // how often it became sick again soon after it was well
}

// Limits are the times after which a node is suspected.
type Limits struct {
	Silence time.Duration // without any message from the node, before the voters ping it
	Ping    time.Duration // without an answer to those pings
	Bucket  time.Duration // of a request to the bucket
	Stall   time.Duration // of an operation on a disk, and of the pauses within twice that time
}

// leaseMin is the lease whose limits also apply to shorter ones. Lower limits would mistake
// ordinary delays for faults.
const leaseMin = 3 * time.Second

// LimitsFor returns the limits of a cluster. They grow with the lease, because an operator who
// raises it wants more tolerance. Silence outlasts several of Raft's heartbeats.
func LimitsFor(lease, heartbeatTimeout time.Duration) Limits {
	lease = max(lease, leaseMin)
	return Limits{Silence: max(lease/8, heartbeatTimeout*2/3), Ping: lease / 10, Bucket: lease / 3, Stall: lease / 2}
}
