package coordinator

import (
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/txn"
	"github.com/wpd-io/wpd/wal/api"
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
	id, token string
	producer  txn.Producer // zero: the id is removed, or not stored yet
	previous  txn.Producer // may ask for producer, because no other client has replaced it
	serial    uint64       // of the open or next transaction
	timeout   time.Duration
	updated   fragment.Micros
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
	of     txn.Producer
	serial uint64
	commit bool
	cause  cause
	next   txn.Producer // the answer to a repeated End; zero: that is fenced
}

// exists is false before an id's first decision.
func (d decision) exists() bool { return d.cause != 0 }

func (d decision) public() txn.Decision {
	return txn.Decision{Producer: d.of.ID, Serial: d.serial, Commit: d.commit}
}

// exists is false for an id that is removed, or not stored yet.
func (r *row) exists() bool { return r.producer.ID != 0 }

// listsAll reports whether the row has all of some participants.
func (r *row) listsAll(logs []fragment.LogID) bool {
	for _, log := range logs {
		if _, listed := slices.BinarySearch(r.participants, log); !listed {
			return false
		}
	}
	return true
}

// advanceSerial makes a row that of the next transaction. The clock keeps a restored row from using a serial again.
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
	each := 10
	if r.atomic { // so that a commit needs no more room
		each = 50
	}
	return rowBytes + len(r.id) + len(r.token) + each*max(len(r.participants), len(r.acks))
}
