package reading

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

// DescribeIdle is Describe for a log that has no Log at this node, and it keeps nothing of the log. It returns false if
// the log's chains alone do not tell where it ends.
func (s *Service) DescribeIdle(ctx context.Context, id fragment.LogID, infoOf func(*fsm.Log) api.LogInfo) (_ api.LogInfo, ok bool, _ error) {
	st, err := s.chains.Locate(id)
	if err != nil {
		return api.LogInfo{}, false, err
	}
	state, ok, err := s.idleState(ctx, st)
	if err != nil || !ok {
		return api.LogInfo{}, false, err
	}
	l := NewLog(st.Log, nil)
	l.PublishUploaded(state.End)
	l.PublishState(state)
	info, err := s.describeAt(ctx, l, st, api.WithSizes, infoOf)
	return info, true, err
}

// IdleTail is DescribeIdle for the tail alone.
func (s *Service) IdleTail(ctx context.Context, st chains.Location) (_ fragment.LSN, ok bool, _ error) {
	state, ok, err := s.idleState(ctx, st)
	return max(state.End, st.Log.First), ok, err
}

// idleState returns a log's durable end and whether it is closed, as current as Load would make them.
func (s *Service) idleState(ctx context.Context, st chains.Location) (_ fragment.LogState, ok bool, _ error) {
	if sum, ok := s.summed(st.Last); ok && sum.last && sum.end >= st.Last.End {
		state := fragment.LogState{End: sum.end}
		if sum.closed {
			state.Stream = &fragment.StreamState{Closed: 1}
		}
		return state, true, nil
	}
	if st.Chain == nil {
		state, _, err := s.StateOf(ctx, st.Log)
		return state, true, err
	}
	written := st.Mine != nil || s.chains.Elsewhere(st) != nil
	if !written || s.meta.ReadOnly { // a read-only instance must first find out how old its view of the chain is
		return fragment.LogState{}, false, nil
	}
	v, _, err := s.readable(ctx, st.Chain.Epoch)
	if err != nil {
		return fragment.LogState{}, false, err
	}
	state, _, err := s.reader.State(ctx, v.View, st.Log.ID)
	if err != nil {
		return fragment.LogState{}, false, chains.StoreError(err, "read where log %q ends", st.Log.Name)
	}
	state.End = max(state.End, st.Last.First)
	return state, state.Attachment == st.Last.Attachment, nil
}
