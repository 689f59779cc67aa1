package router

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// Without a journal log's writer, a node answers from the bucket, which may lack acknowledged entries for as long as the
// fault lasts. The functions here find the answers that must say so.

// tailSourceOf returns the address of the node to ask for the tail of a described log. False: the description is the best there is.
func (s *Router) tailSourceOf(ctx context.Context, info *api.LogInfo) (addr string, ok bool) {
	if s.single() || rpc.Forwarded(ctx) {
		return "", false
	}
	s.meta.View(func(m *fsm.State) {
		c, found := describedChain(m, info)
		ok = found && c.Kind == fsm.KindJournal && c.Node != s.meta.Identity()
		if ok {
			addr = addressIn(m, c.Node)
		}
	})
	return addr, ok
}

// describedChain returns the chain whose writer can confirm a description. A takeover may have begun or ended since the
// log was described, and then the log's current chain says nothing about the described tail.
func describedChain(m *fsm.State, info *api.LogInfo) (*fsm.Chain, bool) {
	if info.Epoch != 0 {
		return m.Chain(info.Epoch)
	}
	l, exists := m.Log(info.ID)
	if !exists || !info.TailUnconfirmed {
		return nil, false
	}
	_, c, attached := m.Attached(l)
	sealedByWriter := attached && c.State != fsm.ChainOpen && c.Sealer == c.Node
	return c, sealedByWriter
}

// askTail asks the node at addr for a log's tail. The results are those of askWriter.
func (s *Router) askTail(ctx context.Context, addr string, log fragment.LogID, level api.Level) (tail fragment.LSN, done bool, err error) {
	return askWriter(ctx, s, addr, func(ctx context.Context, writer *client.Service) (fragment.LSN, error) {
		tail, _, err := writer.Tail(ctx, log, level)
		return tail, err
	})
}

// endsWithoutWriter reports whether a source at this node has ended where the log's writer might have gone on.
func (st *routedStream) endsWithoutWriter(ctx context.Context) bool {
	levelChecked := st.r.Level.Linearizable || st.r.Level.ByDefault || st.r.Level.MaxLag != 0
	complete := st.r.To != 0 && st.Position() >= st.r.To
	if st.askedChain == 0 || levelChecked || complete {
		return false
	}
	if epoch, _ := st.s.journalWriter(st.r.Log); epoch != st.askedChain {
		return false // the source has read that chain to its end
	}
	if st.r.Until == 0 {
		return true
	}
	uploaded, _, err := st.logs.Tail(ctx, st.r.Log, logcall.KnownTail())
	return err != nil || st.Position() >= uploaded
}
