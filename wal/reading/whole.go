package reading

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
)

func checkWhole(m *fsm.Log, r api.ReadRequest) error {
	return api.CheckWhole(r, m.Name, m.Partitions(), importing.IsRestoring(m.Import))
}

// checkGrowth fails a waiting follower whose topic has grown. It would otherwise learn of that only with the next entry
// of partition 0.
func (st *stream) checkGrowth() error {
	if !st.r.WholeTopic {
		return nil
	}
	m, err := st.s.meta.Log(st.l.id)
	if err != nil {
		return err
	}
	return checkWhole(m, st.r)
}

// admitWhole must run before a read gets its tail, which is complete only if the restore had finished by then.
func (s *Service) admitWhole(ctx context.Context, log fragment.LogID, r api.ReadRequest) error {
	if !r.WholeLog && !r.WholeTopic {
		return nil
	}
	m, err := s.meta.Log(log)
	if err != nil || checkWhole(m, r) == nil {
		return err
	}
	s.meta.CatchUp(ctx) // the restore may just have finished at another node
	if m, err = s.meta.Log(log); err != nil {
		return err
	}
	return checkWhole(m, r)
}
