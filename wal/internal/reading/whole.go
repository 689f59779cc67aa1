package reading

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/contract/importing"
	"github.com/wpd-io/wpd/internal/contract/readopts"
	"github.com/wpd-io/wpd/wal/api"
)

func checkWhole(m *fsm.Log, r api.ReadRequest) error {
	return readopts.CheckWhole(r, m.Name, m.Partitions(), importing.IsRestoring(m.Import))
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
