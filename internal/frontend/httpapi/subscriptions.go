package httpapi

import (
	"bytes"
	"context"
	"math"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

const subscriptionPrefix = "/v1/subscription/"

// subscriptionRoutes checks no permissions, because the service does.
type subscriptionRoutes struct {
	server  *Server
	service func() logservice.Subscriptions
}

// HandleSubscriptions adds the routes of the subscriptions. service is called once the node is open.
func (s *Server) HandleSubscriptions(service func() logservice.Subscriptions) {
	routes := subscriptionRoutes{s, service}
	s.Handle("POST /v1/subscription/{subscription}/pull", routes.pull)
	s.Handle("POST /v1/subscription/{subscription}/answer", routes.answer)
	s.Handle("POST /v1/subscription/{subscription}/skip", routes.skip)
	s.Handle("GET /v1/subscription/{subscription}", routes.show)
	s.Handle("PUT /v1/subscription/{subscription}", routes.reset)
	s.Handle("DELETE /v1/subscription/{subscription}", routes.delete)
	s.Handle("GET /v1/subscriptions", routes.list)
}

// parseSubscription returns the subscription that a request names, and its query, which may have further parameters.
func parseSubscription(r *http.Request, further ...string) (ref api.SubscriptionRef, _ url.Values, _ error) {
	query, err := parseParameters(r.URL.RawQuery, slices.Concat([]string{"log", "prefix", "id"}, further)...)
	if err != nil {
		return ref, nil, err
	}
	// An unset variable of a script must not select a default.
	for _, key := range []string{"log", "prefix", "from", "order", "dead_letters"} {
		if query.Has(key) && query.Get(key) == "" {
			return ref, nil, badRequest("the parameter %s is empty; give it a value, or leave it out", key)
		}
	}
	if query.Has("log") == query.Has("prefix") {
		return ref, nil, badRequest("want either the parameter log or the parameter prefix, for the subscription's source")
	}
	ref = api.SubscriptionRef{Name: r.PathValue("subscription"), Log: query.Get("log"), Prefix: query.Get("prefix")}
	ref.ID, err = parseCount(query, "id", 1)
	return ref, query, err
}

// parseBodiless is parseSubscription for a request that takes no body.
func parseBodiless(r *http.Request, further ...string) (api.SubscriptionRef, url.Values, error) {
	if r.ContentLength != 0 {
		return api.SubscriptionRef{}, nil, badRequest("this call takes no body; its parameters belong in the query")
	}
	return parseSubscription(r, further...)
}

func parseSubscriptionConfig(query url.Values) (c api.SubscriptionConfig, err error) {
	if c.Order, err = api.ParseOrder(query.Get("order")); err != nil {
		return c, err
	}
	attempts, err := parseCountUpTo(query, "max_attempts", math.MaxUint32)
	c.MaxAttempts = uint32(attempts)
	c.DeadLetters = query.Get("dead_letters")
	return c, err
}

// parseCountUpTo reads a parameter that is a number from 1 to most. It is 0 if it is absent.
func parseCountUpTo(query url.Values, key string, most uint64) (uint64, error) {
	n, err := parseCount(query, key, 1)
	if err != nil || n > most {
		return 0, badRequest("%s is %.40q; want a decimal number from 1 to %d", key, query.Get(key), most)
	}
	return n, nil
}

// parseDuration reads the value of a parameter or a field that is a duration from least to most.
func parseDuration(key, text string, least, most time.Duration) (time.Duration, error) {
	d, err := syntax.ParseDuration(text)
	if err != nil || d < least || d > most {
		return 0, badRequest("%s is %.40q; want a duration from %v to %v, such as 30s", key, text, least, most)
	}
	return d, nil
}

func (x subscriptionRoutes) show(w http.ResponseWriter, r *http.Request) error {
	ref, _, err := parseBodiless(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	found, err := x.service().Subscription(ctx, ref)
	if err != nil {
		return err
	}
	return x.server.sendJSON(w, r, jsonlines.SubscriptionOf(found))
}

func (x subscriptionRoutes) reset(w http.ResponseWriter, r *http.Request) error {
	ref, query, err := parseBodiless(r, "from", "order", "max_attempts", "dead_letters", "no_dead_letters")
	if err != nil {
		return err
	}
	reset := api.SubscriptionReset{Ref: ref, Start: query.Get("from")}
	if reset.Config, err = parseSubscriptionConfig(query); err != nil {
		return err
	}
	if reset.NoDeadLetters, err = parseSwitch(query, "no_dead_letters"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	changed, err := x.service().ResetSubscription(ctx, reset)
	if err != nil {
		return err
	}
	// The change is made, so a lack of memory must not fail the request. Without its stuck entries the response is small.
	changed.StuckEntries = nil
	writeJSON(w, jsonlines.SubscriptionOf(changed))
	return nil
}

func (x subscriptionRoutes) skip(w http.ResponseWriter, r *http.Request) error {
	ref, query, err := parseBodiless(r, "log_id", "lsn")
	if err != nil {
		return err
	}
	log, err := parseCount(query, "log_id", 1)
	if err != nil {
		return err
	}
	lsn, err := parseCount(query, "lsn", 1)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	if err := x.service().SkipEntry(ctx, ref, fragment.LogID(log), fragment.LSN(lsn)); err != nil {
		return err
	}
	writeNoContent(w)
	return nil
}

func (x subscriptionRoutes) delete(w http.ResponseWriter, r *http.Request) error {
	ref, _, err := parseBodiless(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	if err := x.service().DeleteSubscription(ctx, ref); err != nil {
		return err
	}
	writeNoContent(w)
	return nil
}

func (x subscriptionRoutes) list(w http.ResponseWriter, r *http.Request) error {
	query, err := parseParameters(r.URL.RawQuery, "under", "after")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	// The service's page may be empty although there are more. A client would take that for the end.
	page := api.SubscriptionPage{Next: query.Get("after")}
	for more := true; more; more = len(page.Subscriptions) == 0 && page.Next != "" {
		page, err = x.service().ListSubscriptions(ctx, api.SubscriptionListing{Under: query.Get("under"), After: page.Next})
		if err != nil {
			return err
		}
	}
	var body bytes.Buffer
	lines := jsonlines.NewEncoder(&body)
	for _, found := range page.Subscriptions {
		if err := lines.Encode(jsonlines.SubscriptionOf(found)); err != nil {
			return err
		}
	}
	hold := x.server.holdResponse(ctx)
	defer hold.Release()
	if !hold.TryTake(body.Cap()) {
		return errResponsesFull
	}
	if page.Next != "" {
		query.Set("after", page.Next)
		setNextPage(w.Header(), "subscriptions", query)
	}
	_ = newLinesWriter(w, r).write(body.Bytes(), true) // fails only if the client has left
	return nil
}

// sendJSON sends an object that may be large, if there is memory to hold it until the client has read it.
func (s *Server) sendJSON(w http.ResponseWriter, r *http.Request, v any) error {
	var body bytes.Buffer
	if err := jsonlines.NewEncoder(&body).Encode(v); err != nil {
		return err
	}
	hold := s.holdResponse(r.Context())
	defer hold.Release()
	if !hold.TryTake(body.Cap()) {
		return errResponsesFull
	}
	setJSONHeaders(w.Header())
	_, _ = w.Write(body.Bytes()) // fails only if the client has left
	return nil
}

// writeJSON sends a small object.
func writeJSON(w http.ResponseWriter, v any) {
	setJSONHeaders(w.Header())
	_ = jsonlines.NewEncoder(w).Encode(v) // fails only if the client has left
}

func setJSONHeaders(h http.Header) {
	h.Set("Content-Type", jsonType)
	h.Set("Cache-Control", "no-store")
}

func writeNoContent(w http.ResponseWriter) {
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
}
