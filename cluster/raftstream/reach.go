package raftstream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// A connection whose first Hello sets Reach is not for raft. It asks which nodes the other end
// reaches over gRPC, which cannot be asked over gRPC when that is cut. The other end sets Reach
// in its Hello too, sends a JSON array of identities, and closes the connection.
//
// A version without this query ignores the flag and does not set it. It hands the connection to
// raft, which sees it closed before any request.

// reachBytesMax is far more than the identities of all voters take.
const reachBytesMax = 64 << 10

// AskReach returns the result of Config.Reach at the member with an address. ctx must have a
// deadline. The error is errors.ErrUnsupported if the member does not know the query.
func (s *Layer) AskReach(ctx context.Context, address raft.ServerAddress) (reached []string, err error) {
	a, ok := ParseAddr(address)
	if !ok {
		return nil, fmt.Errorf("dial %s: it has no network address yet", address)
	}
	if a.Identity == s.address.Identity {
		if s.reach == nil {
			return nil, errors.ErrUnsupported
		}
		return s.reach(ctx), nil
	}
	c, err := s.connect(ctx, a, true)
	if err != nil {
		return nil, err
	}
	defer c.Close() //nolint:errcheck // only the hello was written
	deadline, _ := ctx.Deadline()
	if err := c.SetDeadline(deadline); err != nil {
		return nil, err
	}
	// Reading from c itself would report the end of this connection to OnBreak.
	if err := json.NewDecoder(io.LimitReader(c.Conn, reachBytesMax)).Decode(&reached); err != nil {
		return nil, fmt.Errorf("read which nodes %s reaches: %w", address, err)
	}
	return reached, nil
}

// serveReach answers AskReach on a connection whose handshake is complete.
func (s *Layer) serveReach(c *stream) error {
	reached := s.reach(s.ctx)
	if err := c.SetDeadline(time.Now().Add(HelloTimeout)); err != nil {
		return err
	}
	return json.NewEncoder(c.Conn).Encode(reached)
}
