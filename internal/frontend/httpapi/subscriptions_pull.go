package httpapi

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/api"
)

// pullWaitDefault is not 0, so that the plainest loop does not spin.
const pullWaitDefault = 20 * time.Second

// isPull does not need the request's route, so it also works in front of the mux.
func isPull(r *http.Request) bool {
	return r.Method == http.MethodPost && strings.HasPrefix(r.URL.Path, subscriptionPrefix) && strings.HasSuffix(r.URL.Path, "/pull")
}

func parsePull(r *http.Request) (q api.PullRequest, _ error) {
	ref, query, err := parseBodiless(r, "wait", "lease", "entries", "run", "from", "order", "max_attempts", "dead_letters")
	if err != nil {
		return q, err
	}
	q = api.PullRequest{Ref: ref, Start: query.Get("from"), Wait: pullWaitDefault}
	if q.Config, err = parseSubscriptionConfig(query); err != nil {
		return q, err
	}
	if query.Has("wait") {
		if q.Wait, err = parseDuration("wait", query.Get("wait"), 0, api.PullWaitMax); err != nil {
			return q, err
		}
	}
	if query.Has("lease") {
		if q.Lease, err = parseDuration("lease", query.Get("lease"), api.LeaseMin, api.LeaseMax); err != nil {
			return q, err
		}
	}
	entries, err := parseCountUpTo(query, "entries", api.PullEntriesMax)
	if err != nil {
		return q, err
	}
	run, err := parseCountUpTo(query, "run", api.PullEntriesMax)
	q.Entries = int(entries)
	q.Run = int(run)
	return q, err
}

// pull serves deliveries as JSON Lines: one line for each entry, with the receipt of its delivery.
func (x subscriptionRoutes) pull(w http.ResponseWriter, r *http.Request) error {
	q, err := parsePull(r)
	if err != nil {
		return err
	}
	pulled, err := x.awaitDeliveries(r.Context(), q)
	if err != nil {
		return err
	}
	h := w.Header()
	h.Set("Subscription-Id", strconv.FormatUint(pulled.ID, 10))
	if pulled.Waiting != "" {
		h.Set("Subscription-Waiting", strconv.QuoteToASCII(pulled.Waiting)) // it may have a user's key
	}
	switch {
	case len(pulled.Deliveries) > 0:
		q.Ref.ID = pulled.ID
		return x.sendDeliveries(w, r, q.Ref, pulled.Deliveries)
	case pulled.Finished: // such a pull does not wait, so a loop would spin on a success
		h.Set("Stream-Closed", "true")
		return conflict("%v is finished: the log is closed, and all its entries are done", q.Ref)
	}
	writeNoContent(w)
	return nil
}

// awaitDeliveries pulls until the client leaves or the node shuts down, at the latest.
func (x subscriptionRoutes) awaitDeliveries(ctx context.Context, q api.PullRequest) (api.Pulled, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(x.server.ctx, func() { cancel(errShutdown) })()
	bounded, stop := context.WithTimeout(ctx, q.Wait+callTimeout)
	defer stop()
	pulled, err := x.service().Pull(bounded, q)
	if err != nil {
		return api.Pulled{}, causeOr(ctx, err)
	}
	return pulled, nil
}

func (x subscriptionRoutes) sendDeliveries(w http.ResponseWriter, r *http.Request, ref api.SubscriptionRef, deliveries []api.Delivery) error {
	ctx := r.Context()
	hold := x.server.holdResponse(ctx)
	defer hold.Release()
	// The leases run meanwhile, so the wait is shorter than any of them.
	wait, cancel := context.WithTimeout(ctx, api.LeaseMin/2)
	defer cancel()
	if hold.Take(wait, memoryToSend(deliveries)) != nil || ctx.Err() != nil {
		x.release(ctx, ref, deliveries)
		return causeOr(ctx, errResponsesFull)
	}
	out := &prefixWriter{w: w, r: r, onStall: func() {}}
	if err := writeDeliveries(out, deliveries); err != nil {
		// The worker may have begun with a part, so the leases stay. It must not take that part for a whole delivery.
		pacerOf(ctx).breakOff()
	}
	return nil
}

// memoryToSend returns the memory that deliveries take until the client has read them.
func memoryToSend(deliveries []api.Delivery) int {
	lines := 0
	for _, d := range deliveries {
		for _, m := range d.Entries {
			lines += lineBytes + len(d.Log) + len(d.Receipt) + lineBytesMax(&m.Entry)
		}
	}
	return lines/escapedBytes + min(lines, prefixBufferBytesMax)
}

func writeDeliveries(out *prefixWriter, deliveries []api.Delivery) error {
	for _, d := range deliveries {
		source := jsonlines.Source{Log: d.Log, LogID: d.LogID, Receipt: d.Receipt, Attempt: d.Attempt}
		for _, m := range d.Entries {
			if err := writeLine(out, &source, &m); err != nil {
				return err
			}
		}
	}
	return out.end()
}

// release gives back deliveries that no worker has seen, so that they come again at once and no attempt counts.
func (x subscriptionRoutes) release(ctx context.Context, ref api.SubscriptionRef, deliveries []api.Delivery) {
	answers := make([]api.Answer, len(deliveries))
	for i, d := range deliveries {
		answers[i] = api.Answer{Receipt: d.Receipt, Outcome: api.OutcomeRelease}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	if _, err := x.service().Answer(ctx, ref, answers); err != nil {
		x.server.cfg.Logger.Debug("release deliveries that were not sent; they come again when their leases end", "subscription_id", ref.ID, "err", err)
	}
}
