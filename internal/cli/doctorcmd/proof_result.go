package doctorcmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// ProofVerdict is the outcome of a run.
type ProofVerdict string

// The verdicts.
const (
	ProofPassed  ProofVerdict = "passed"
	ProofFailed  ProofVerdict = "failed"  // the store has broken a promise, or an entry is not as it was acknowledged
	ProofUnclear ProofVerdict = "unclear" // the run did not get to its end
)

// The keys of ProofResult.Faults.
const (
	deploymentStateless = "stateless node"
	deploymentCluster   = "cluster"
)

// The keys of ProofResult.Times beside the kinds of requests.
const (
	figureStatelessAppend = "stateless node: append"
	figureStatelessKill   = "stateless node: pause after a kill"
	figureClusterAppend   = "cluster: append"
	figureClusterKill     = "cluster: pause after a kill"
	figureClusterPause    = "cluster: pause after a node falls silent"
)

// ProofResult is what a run has found. Only Err can name the bucket, its server or an account.
type ProofResult struct {
	Verdict ProofVerdict `json:"verdict"`
	Step    string       `json:"step,omitempty"` // at which it ended early
	Why     string       `json:"why,omitempty"`
	Err     error        `json:"-"`

	Acknowledged int                       `json:"acknowledged"` // entries, of the deployments whose faults have ended
	Faults       map[string]map[string]int `json:"faults"`       // by deployment and kind
	Times        map[string]ProofTimes     `json:"times"`
	Requests     ProofRequests             `json:"requests"`
	Failures     map[string]int            `json:"failed_requests,omitempty"`
	Left         string                    `json:"left,omitempty"` // may still have objects; it follows the URL's own prefix

	JournalRequests []ProofRequests `json:"journal_bucket_requests,omitempty"` // to each journal bucket; they are not in ProofRequests

	brokeAPromise bool
}

func newResult() *ProofResult {
	return &ProofResult{Step: "prepare", Times: map[string]ProofTimes{}, Faults: map[string]map[string]int{deploymentStateless: {}, deploymentCluster: {}}}
}

// ProofTimes sums up measurements.
type ProofTimes struct {
	Count int     `json:"count"`
	P50   float64 `json:"p50_us"`
	P99   float64 `json:"p99_us"`
}

func summarize(times []time.Duration) ProofTimes {
	if len(times) == 0 {
		return ProofTimes{}
	}
	slices.Sort(times)
	micros := func(share float64) float64 {
		return output.Round(times[int(share*float64(len(times)))].Seconds() * 1e6)
	}
	return ProofTimes{Count: len(times), P50: micros(0.5), P99: micros(0.99)}
}

// conclude sets the verdict. Why takes the text only of errors that this package or devcluster has worded.
func (r *ProofResult) conclude(err error) {
	r.Err = err
	if err == nil {
		r.Verdict = ProofPassed
		r.Step = ""
		return
	}
	broken, isBroken := errors.AsType[*brokenError](err)
	mismatch, isMismatch := errors.AsType[*devcluster.MismatchError](err)
	code, _ := exit.Classify(err)
	switch {
	case isBroken:
		r.Verdict, r.Why = ProofFailed, broken.Error()
		r.brokeAPromise = true
	case isMismatch:
		r.Verdict, r.Why = ProofFailed, mismatch.Error()
	case code == exit.DataLoss:
		r.Verdict, r.Why = ProofFailed, "wpd has found data lost or damaged, or the bucket unsafe"
	case errors.Is(err, errStillListed):
		r.Verdict, r.Why = ProofUnclear, errStillListed.Error()
	case errors.Is(err, errLimit):
		r.Verdict, r.Why = ProofUnclear, errLimit.Error()
	case errors.Is(err, errTimeout):
		r.Verdict, r.Why = ProofUnclear, errTimeout.Error()
	case errors.Is(err, context.Canceled):
		r.Verdict, r.Why = ProofUnclear, "interrupted"
	default:
		r.Verdict, r.Why = ProofUnclear, "an error, which is printed apart because it may name the bucket"
	}
}
