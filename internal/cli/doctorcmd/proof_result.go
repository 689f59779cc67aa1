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

// proofVerdict is the outcome of a run.
type proofVerdict string

// The verdicts.
const (
	proofPassed  proofVerdict = "passed"
	proofFailed  proofVerdict = "failed"  // the store has broken a promise, or an entry is not as it was acknowledged
	proofUnclear proofVerdict = "unclear" // the run did not get to its end
)

// The keys of proofResult.Faults.
const (
	deploymentStateless = "stateless node"
	deploymentCluster   = "cluster"
)

// The keys of proofResult.Times beside the kinds of requests.
const (
	figureStatelessAppend = "stateless node: append"
	figureStatelessKill   = "stateless node: pause after a kill"
	figureClusterAppend   = "cluster: append"
	figureClusterKill     = "cluster: pause after a kill"
	figureClusterPause    = "cluster: pause after a node falls silent"
)

// proofResult is what a run has found. Only Err can name the bucket, its server or an account.
type proofResult struct {
	Verdict proofVerdict `json:"verdict"`
	Step    string       `json:"step,omitempty"` // at which it ended early
	Why     string       `json:"why,omitempty"`
	Err     error        `json:"-"`

	Acknowledged int                       `json:"acknowledged"` // entries, of the deployments whose faults have ended
	Faults       map[string]map[string]int `json:"faults"`       // by deployment and kind
	Times        map[string]proofTimes     `json:"times"`
	Requests     proofRequests             `json:"requests"`
	Failures     map[string]int            `json:"failed_requests,omitempty"`
	Left         string                    `json:"left,omitempty"` // may still have objects; it follows the URL's own prefix

	JournalRequests []proofRequests `json:"journal_bucket_requests,omitempty"` // to each journal bucket; they are not in Requests

	brokeAPromise bool
}

func newResult() *proofResult {
	return &proofResult{Step: "prepare", Times: map[string]proofTimes{}, Faults: map[string]map[string]int{deploymentStateless: {}, deploymentCluster: {}}}
}

// proofTimes sums up measurements.
type proofTimes struct {
	Count int     `json:"count"`
	P50   float64 `json:"p50_us"`
	P99   float64 `json:"p99_us"`
}

func summarize(times []time.Duration) proofTimes {
	if len(times) == 0 {
		return proofTimes{}
	}
	slices.Sort(times)
	micros := func(share float64) float64 {
		return output.Round(times[int(share*float64(len(times)))].Seconds() * 1e6)
	}
	return proofTimes{Count: len(times), P50: micros(0.5), P99: micros(0.99)}
}

// conclude sets the verdict. Why takes the text only of errors that this package or devcluster has worded.
func (r *proofResult) conclude(err error) {
	r.Err = err
	if err == nil {
		r.Verdict = proofPassed
		r.Step = ""
		return
	}
	broken, isBroken := errors.AsType[*brokenError](err)
	mismatch, isMismatch := errors.AsType[*devcluster.MismatchError](err)
	code, _ := exit.Classify(err)
	switch {
	case isBroken:
		r.Verdict, r.Why = proofFailed, broken.Error()
		r.brokeAPromise = true
	case isMismatch:
		r.Verdict, r.Why = proofFailed, mismatch.Error()
	case code == exit.DataLoss:
		r.Verdict, r.Why = proofFailed, "wpd has found data lost or damaged, or the bucket unsafe"
	case errors.Is(err, errStillListed):
		r.Verdict, r.Why = proofUnclear, errStillListed.Error()
	case errors.Is(err, errLimit):
		r.Verdict, r.Why = proofUnclear, errLimit.Error()
	case errors.Is(err, errTimeout):
		r.Verdict, r.Why = proofUnclear, errTimeout.Error()
	case errors.Is(err, context.Canceled):
		r.Verdict, r.Why = proofUnclear, "interrupted"
	default:
		r.Verdict, r.Why = proofUnclear, "an error, which is printed apart because it may name the bucket"
	}
}
