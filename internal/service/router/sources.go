package router

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/reading"
)

// Sources is the reads that a node makes for subscriptions. They renew no time to live, because they run also without a client.
type Sources struct{ router *Router }

// Sources returns those reads.
func (s *Router) Sources() Sources { return Sources{s} }

// Read is that of logservice.Reads.
func (s Sources) Read(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	return s.router.openRead(ctx, r)
}

// ReadPrefix implements api.PrefixReader.
func (s Sources) ReadPrefix(ctx context.Context, r api.PrefixRequest) (api.PrefixStream, error) {
	return locally(ctx, s.router, func(l *wal.Service) (api.PrefixStream, error) { return s.router.openPrefix(ctx, l, r) })
}

func (s Sources) scope(prefix string, incarnation uint64) api.PrefixScope {
	scope := api.PrefixScope{Incarnation: incarnation, Prefix: prefix, Level: api.LevelExactPositions}
	s.router.meta.View(func(m *fsm.State) { scope.Cluster = m.Cluster().ID })
	return scope
}

// Listed returns the next LSNs that a position of a prefix lists, mostly for logs that open transactions hold back.
// Errors: api.ErrInvalid.
func (s Sources) Listed(prefix, position string, incarnation uint64) (map[fragment.LogID]fragment.LSN, error) {
	p, err := s.scope(prefix, incarnation).Decode(position)
	return p.Next, err
}

// AfterRecovery returns a position of a prefix that is from an incarnation, as it stands in the present one. What
// the recoveries since then have kept stays on its side of the position, and all that is newer lies after it.
// It is for a position that was recovered together with the logs. Errors: api.ErrInvalid, api.ErrUnavailable.
func (s Sources) AfterRecovery(ctx context.Context, prefix, position string, incarnation uint64) (string, error) {
	router := s.router
	if incarnation == router.Incarnation() {
		return position, nil
	}
	number, err := router.history.Number(incarnation)
	if err != nil {
		return "", err
	}
	scope := s.scope(prefix, incarnation)
	p, err := scope.Decode(position)
	if err != nil {
		return "", err
	}
	recovery := positions.After(router.positionsCluster(), number)
	for _, lsns := range []map[fragment.LogID]fragment.LSN{p.Next, p.Passed} {
		for log, lsn := range lsns {
			if lsns[log], err = recovery.Limit(ctx, log, lsn); err != nil {
				return "", err
			}
		}
	}
	if p.LSN != 0 {
		if p.LSN, err = recovery.Limit(ctx, p.Log, p.LSN); err != nil {
			return "", err
		}
	}
	router.meta.View(func(m *fsm.State) {
		p.From = reading.KeptPoint(m, p.From, number)
		if p.Log != 0 {
			p.To = reading.KeptPoint(m, p.To, number)
		}
	})
	scope.Incarnation = router.Incarnation()
	return scope.Encode(p), nil
}
