package txncoordinator

import (
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// cause is what has ended a transaction. The numbers are stored.
type cause uint8

const (
	byClient cause = iota + 1
	byTimeout
	byOperator
	byProducer
	byRecovery
)

var causeNames = map[cause]string{byClient: "client", byTimeout: "timeout", byOperator: "operator", byProducer: "new producer", byRecovery: "recovery"}

// row is what is stored of a transactional id. It is not changed once a table has it.
type row struct {
	id       string       // the transactional id
	token    string       // the access token whose quota the row counts against; empty: none
	producer txn.Producer // zero: the id is removed, or not stored yet
	previous txn.Producer // the same client before its epoch rose; an Init that names it is a retry
	serial   uint64       // of the open or next transaction
	timeout  time.Duration
	updated  fragment.Micros
	// restored says that later entries may be lost, so clients may have epochs that the row does not know.
	restored     bool
	atomic       bool // the id is for atomic appends
	announced    bool // a producer has begun the transaction with Add
	last         decision
	participants []fragment.LogID // sorted; they include those of last until all have it

	// The last atomic append that was committed.
	sequence, digest uint64
	acks             []api.Ack
}

// decision is the outcome of a row's last transaction.
type decision struct {
	of     txn.Producer // whose transaction it was
	serial uint64
	commit bool
	cause  cause
	next   txn.Producer // the answer to a repeated End; zero: a repeated End is fenced
}

// exists is false before an id's first decision.
func (d decision) exists() bool { return d.cause != 0 }

func (d decision) public() txn.Decision {
	return txn.Decision{Producer: d.of.ID, Serial: d.serial, Commit: d.commit}
}

// exists is false for an id that is removed, or not stored yet.
func (r *row) exists() bool { return r.producer.ID != 0 }

// listsAll reports whether all of logs are among the row's participants.
func (r *row) listsAll(logs []fragment.LogID) bool {
	for _, log := range logs {
		if _, listed := slices.BinarySearch(r.participants, log); !listed {
			return false
		}
	}
	return true
}

// advanceSerial gives the row the serial of the next transaction. A serial is at least the current time, so
// a row that a recovery has set back does not repeat the serials of lost transactions.
func (r *row) advanceSerial() {
	r.serial = max(r.serial+1, uint64(now()))
	r.updated = now()
	r.announced = false
}

// size is about the memory of an idle id, and more than its stored form.
func (r *row) size() int {
	if !r.exists() {
		return 0
	}
	perParticipant := 10
	if r.atomic { // reserve room for the acks, so that no limit refuses the commit
		perParticipant = 50
	}
	return rowBytes + len(r.id) + len(r.token) + perParticipant*max(len(r.participants), len(r.acks))
}
