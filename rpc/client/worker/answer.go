package worker

import (
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

const (
	// answerCallsMax bounds the Answer calls in flight. Each lasts until its answers are durable.
	answerCallsMax = 4
	// answerLinger is how long an answer waits for those of the running handlers, so that they share a call.
	answerLinger = 2 * time.Millisecond
)

// answers holds the answers that are not durable yet.
type answers struct {
	results     chan answerResult
	unsent      []api.Answer
	extensions  []*task // beside unsent: the task whose lease the answer extends, or nil
	unconfirmed int     // unsent or in flight
	calls       int
	linger      <-chan time.Time // nil: it is not running
	due         bool             // the linger is over
}

type answerResult struct {
	extensions []*task // one for each answer of the call
	late       []int
	err        error
}

func (a *answers) add(answer api.Answer, extends *task) {
	a.unsent = append(a.unsent, answer)
	a.extensions = append(a.extensions, extends)
	a.unconfirmed++
}

// sendAnswers starts the Answer calls that are due.
func (w *worker) sendAnswers() {
	a := &w.answers
	// At a shutdown, an answer could free entries for the worker's own Pull just as that is cancelled.
	pullIsEnding := w.stopping && w.pulls.cancel != nil && w.pullWait() == longWait
	if len(a.unsent) == 0 || pullIsEnding {
		return
	}
	if len(w.running) > 0 && !a.due {
		if a.linger == nil {
			a.linger = time.After(answerLinger)
		}
		return
	}
	for len(a.unsent) > 0 && a.calls < answerCallsMax {
		n := min(len(a.unsent), api.AnswersMax)
		a.calls++
		go w.send(w.Ref, a.unsent[:n:n], a.extensions[:n:n])
		a.unsent = a.unsent[n:]
		a.extensions = a.extensions[n:]
	}
	a.linger = nil
	a.due = len(a.unsent) > 0
}

func (w *worker) send(ref api.SubscriptionRef, batch []api.Answer, extensions []*task) {
	result := answerResult{extensions: extensions}
	result.err = w.persist(w.base, func() (err error) {
		result.late, err = w.Service.Answer(w.base, ref, batch)
		return err
	})
	w.answers.results <- result
}

// answered takes the result of an Answer call. A late answer matters only if it was to extend a lease.
func (w *worker) answered(r answerResult) {
	w.answers.calls--
	w.answers.unconfirmed -= len(r.extensions)
	w.pulls.confirmed = true
	if r.err != nil { // no lease can be extended any more
		for t := range w.running {
			t.lose(r.err)
		}
		w.stop(r.err)
		return
	}
	for _, t := range r.extensions {
		if t != nil {
			t.extending = false
		}
	}
	for _, i := range r.late {
		if t := r.extensions[i]; t != nil {
			t.lose(errLeaseLost)
		}
	}
}
