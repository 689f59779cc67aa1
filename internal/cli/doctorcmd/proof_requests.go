package doctorcmd

import (
	"time"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
)

// kind is a kind of request to a store.
type kind string

const (
	kindCreate kind = "create"
	kindRead   kind = "read"
	kindList   kind = "list"
	kindDelete kind = "delete"
)

var kinds = []kind{kindCreate, kindRead, kindList, kindDelete}

// proofRequests counts requests by kind. Each page of a listing is one.
type proofRequests struct {
	Create int `json:"create"`
	Read   int `json:"read"`
	List   int `json:"list"`
	Delete int `json:"delete"`
}

func (r *proofRequests) of(k kind) *int {
	switch k {
	case kindCreate:
		return &r.Create
	case kindRead:
		return &r.Read
	case kindList:
		return &r.List
	}
	return &r.Delete
}

// Total adds up the kinds.
func (r proofRequests) Total() int { return r.Create + r.Read + r.List + r.Delete }

// Dollars returns what the requests cost.
func (r proofRequests) Dollars(p *requestbudget.Prices) float64 {
	return p.Requests(float64(r.Create), float64(r.Read), float64(r.List), float64(r.Delete))
}

const (
	// allowance is the time that the limits allow beyond the stated one: for starts, the last faults and the recoveries.
	allowance = 2 * time.Minute
	// pageKeys is the size of a listing's page on S3 and GCS. Azure's are larger.
	pageKeys = 1000
)

// proofLimits returns the most requests that a run of so long makes, with the removal of its objects. They suffice for a
// store without latency, on which each entry is an object.
func proofLimits(d time.Duration) proofRequests {
	seconds := int((d + allowance).Seconds())
	return proofRequests{Create: 80 * seconds, Read: 400 * seconds, List: 20 * seconds, Delete: 160 * seconds}
}

// beforeCleanup returns the part of the limits that leaves enough to delete and list all that was created.
func (r proofRequests) beforeCleanup() proofRequests {
	r.Delete = max(r.Delete-r.Create-r.Create/8, 0)
	r.List -= r.List / 8
	return r
}

// request is one attempt at the store.
type request struct {
	Kind  kind
	Key   string // of a listing, its prefix
	After string // of a listing
}

// outcome is how a request has ended.
type outcome string

const (
	succeeded outcome = "succeeded"
	exists    outcome = "exists"
	missing   outcome = "missing"
	failed    outcome = "failed"
	cancelled outcome = "cancelled" // by its caller, for example because a hedge has won
)

// moment orders the beginnings and ends of all requests of a run. It is never 0.
type moment uint64

// content identifies the bytes of an object.
type content struct {
	Size int64
	Sum  uint32 // of a read, only if it is whole
}

// answer is a request that has ended.
type answer struct {
	Request request
	Began   moment
	Outcome outcome
	Failure string        // see failureOf
	Took    time.Duration // of a listing, until its first page
	Content content       // that was created or read
	Keys    []string      // that a listing has yielded
	Whole   bool          // a listing was read to its end, or a read has returned the whole object
}

// recorder is the ledger, or the pipe that leads to it from a node's process.
type recorder interface {
	// begin must succeed before the request is sent.
	begin(request) (moment, error)
	end(answer)
}
