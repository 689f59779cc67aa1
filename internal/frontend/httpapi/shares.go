package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
)

// followersFlow stands for the live reads and the pulls of a token, whatever their logs. It is no log's name.
const followersFlow = "?followers"

// consoleOwner has all requests of the console, whose callers are not known here.
var consoleOwner = listenerbudget.Owner{Tenant: "?console"}

// newRequestSlots returns a pool in which each request in progress counts as one. Its reserves come on top of
// Config.Requests, so that the followers of one log can have all of those.
func newRequestSlots(c Config) *listenerbudget.Pool {
	reserve := min(c.SpareConnections/4, c.Requests/8)
	return listenerbudget.NewPool(int64(c.Requests+2*reserve), listenerbudget.Exact).Reserving(reserve)
}

// claimSlot counts a request against its token and its log, once the token is known.
func (s *Server) claimSlot(w http.ResponseWriter, r *http.Request) error {
	p := pacerOf(r.Context())
	p.owner = listenerbudget.Owner{Tenant: auth.From(r.Context()).Tenant(), Flow: r.PathValue("name"), Journal: s.passesBucketLogs(r)}
	owner := p.owner
	if isLive(r) || isPull(r) {
		owner.Flow = followersFlow
	}
	p.slot.Release()
	p.slot.SetOwner(owner)
	if !p.slot.TryTake(1) {
		return s.refuseAsFull(w)
	}
	return nil
}

// passesBucketLogs reports whether a request appends to a journal log, and may need the reserves for that.
func (s *Server) passesBucketLogs(r *http.Request) bool {
	if r.Method != http.MethodPost || s.cfg.WantsJournals == nil {
		return false
	}
	crowded := s.bodies.Crowded() || s.requests.Crowded()
	return crowded && s.cfg.WantsJournals(r.PathValue("name"))
}

func isLive(r *http.Request) bool {
	if r.Method != http.MethodGet {
		return false
	}
	query := r.URL.Query()
	return query.Has("live") || query.Has("follow")
}

// refuseAsFull returns the error for a request that gets no slot, and frees its connection.
func (s *Server) refuseAsFull(w http.ResponseWriter) error {
	w.Header().Set("Connection", "close")
	return &api.BusyError{What: fmt.Sprintf("this node has %d requests in progress, which is its limit (http_requests, or less to fit its memory and open files)", s.cfg.Requests)}
}

// holdOf returns a request's share of a pool. Release must follow.
func holdOf(ctx context.Context, pool *listenerbudget.Pool) *listenerbudget.Hold {
	p := pacerOf(ctx)
	return pool.HoldFor(p.owner, p)
}
