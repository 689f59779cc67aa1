package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/api"
)

var (
	answerParameters = []string{"receipt", "outcome", "next_lsn", "delay", "error"}

	outcomes = map[string]api.Outcome{
		"done": api.OutcomeDone, "retry": api.OutcomeRetry, "working": api.OutcomeWorking, "release": api.OutcomeRelease,
	}
)

// answer takes one answer in the query, or any number as the lines of the body.
func (x subscriptionRoutes) answer(w http.ResponseWriter, r *http.Request) error {
	ref, query, err := parseSubscription(r, answerParameters...)
	if err != nil {
		return err
	}
	inQuery := slices.ContainsFunc(answerParameters, query.Has)
	inBody := r.ContentLength != 0
	switch {
	case inQuery == inBody:
		return badRequest("want either one answer as the parameters receipt and outcome, or a body with one answer on each line")
	case inQuery:
		return x.answerOne(w, r, ref, query)
	}
	return x.answerMany(w, r, ref)
}

// answerOne fails for a late answer, so that a script sees it without reading the response.
func (x subscriptionRoutes) answerOne(w http.ResponseWriter, r *http.Request, ref api.SubscriptionRef, query url.Values) error {
	next, err := parseCount(query, "next_lsn", 1)
	if err != nil {
		return err
	}
	given := jsonlines.Answer{Receipt: query.Get("receipt"), Outcome: query.Get("outcome"), Next: fragment.LSN(next), Error: query.Get("error")}
	if query.Has("delay") {
		given.Delay = new(query.Get("delay"))
	}
	answer, err := answerOf(given)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	late, err := x.service().Answer(ctx, ref, []api.Answer{answer})
	if err != nil {
		return err
	}
	if len(late) > 0 {
		return conflict("the answer is late and has changed nothing: the lease has ended, so the entries may be delivered again; " +
			"pull with a longer lease, or answer working before it ends")
	}
	writeNoContent(w)
	return nil
}

func (x subscriptionRoutes) answerMany(w http.ResponseWriter, r *http.Request, ref api.SubscriptionRef) error {
	body, release, err := x.server.readBody(w, r)
	defer release()
	if err != nil {
		return err
	}
	answers, err := parseAnswers(body)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	late, err := x.service().Answer(ctx, ref, answers)
	if err != nil {
		return err
	}
	receipts := make([]string, len(late))
	for i, index := range late {
		receipts[i] = answers[index].Receipt
	}
	writeJSON(w, map[string][]string{"late": receipts})
	return nil
}

func parseAnswers(body []byte) (answers []api.Answer, _ error) {
	number := 0
	for line := range bytes.Lines(body) {
		number++
		if line = jsonlines.Trim(line); len(line) == 0 {
			continue
		}
		if len(answers) == api.AnswersMax {
			return nil, Errorf(http.StatusRequestEntityTooLarge, "the body has more than %d answers: send them in several requests", api.AnswersMax)
		}
		given, err := jsonlines.ParseAnswer(line)
		if err != nil {
			return nil, badRequest("line %d: %.300v", number, err)
		}
		answer, err := answerOf(given)
		if err != nil {
			return nil, badRequest("line %d: %v", number, err)
		}
		answers = append(answers, answer)
	}
	if len(answers) == 0 {
		return nil, badRequest("the body has no answer; want lines such as %s", jsonlines.AnswerExample)
	}
	return answers, nil
}

func answerOf(given jsonlines.Answer) (_ api.Answer, err error) {
	answer := api.Answer{Receipt: given.Receipt, Outcome: outcomes[given.Outcome], Next: given.Next, Error: given.Error}
	describesFailure := given.Delay != nil || given.Error != ""
	switch {
	case answer.Receipt == "":
		err = badRequest("the receipt is missing; want the one that the pull gave with the entry")
	case answer.Outcome == 0:
		err = badRequest("outcome is %.40q; want done, retry, working or release", given.Outcome)
	case describesFailure && answer.Outcome != api.OutcomeRetry:
		err = badRequest("delay and error belong to the outcome retry, not to %s", given.Outcome)
	case given.Delay != nil: // to the service, 0 means the growing delay
		answer.Delay, err = parseDuration("delay", *given.Delay, time.Millisecond, api.RetryDelayMax)
	}
	return answer, err
}
