package logcall

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
)

// recovered is a node in incarnation 2, which knows "orders" as log 7.
type recovered struct {
	servicetest.Stub
	tailErr error
}

func (recovered) Incarnation() uint64 { return 2 }

func (recovered) Lookup(_ context.Context, name string) (logservice.Found, error) {
	if name != "orders" {
		return logservice.Found{}, api.ErrNotFound
	}
	return logservice.Found{ID: 7}, nil
}

func (n recovered) Tail(context.Context, fragment.LogID, api.Level) (fragment.LSN, time.Duration, error) {
	return 10, 0, n.tailErr
}

func TestResolve(t *testing.T) {
	lost := &api.BeyondTailError{Restored: true}
	for name, c := range map[string]struct {
		target  Target
		tailErr error
		want    error // nil: log 7
	}{
		"by name":                        {target: Target{Name: "orders"}},
		"by id":                          {target: Target{ID: 7}},
		"by both":                        {target: Target{Name: "orders", ID: 7}},
		"by neither":                     {want: api.ErrInvalid},
		"an unknown name":                {target: Target{Name: "other"}, want: api.ErrNotFound},
		"the id has lost its name":       {target: Target{Name: "other", ID: 7}, want: api.ErrDeleted},
		"the name has a newer log":       {target: Target{Name: "orders", ID: 6}, want: api.ErrDeleted},
		"the id is of another log":       {target: Target{Name: "orders", ID: 8}, want: api.ErrDeleted},
		"this node may lag":              {target: Target{Name: "orders", ID: 8}, tailErr: api.ErrDeleted, want: api.ErrUnavailable},
		"a position of this incarnation": {target: Target{ID: 7, Incarnation: 2, Next: 20}, tailErr: lost},
		"a position at the start":        {target: Target{ID: 7, Incarnation: 1, Next: 1}, tailErr: lost},
		"a position that was kept":       {target: Target{ID: 7, Incarnation: 1, Next: 5}},
		"a position that was lost":       {target: Target{ID: 7, Incarnation: 1, Next: 20}, tailErr: lost, want: lost},
	} {
		log, err := Resolve(t.Context(), recovered{tailErr: c.tailErr}, c.target)
		require.ErrorIs(t, err, c.want, name)
		if c.want == nil {
			require.EqualValues(t, 7, log, name)
		}
	}
}
