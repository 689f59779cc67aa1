package wal

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/metadata"
)

// Metadata is Info without the writer, the tail, the extents and the sizes, so it reads no index. It is for the router.
func (s *Service) Metadata(ctx context.Context, id fragment.LogID) (api.LogInfo, error) {
	if err := s.logs.checkExists(ctx, id); err != nil {
		return api.LogInfo{}, err
	}
	m, err := s.meta.Log(id)
	if err != nil {
		return api.LogInfo{}, err
	}
	return infoOf(m), nil
}

// CheckConfigure returns the error of Configure, or the configuration before and after it. It changes nothing.
func (s *Service) CheckConfigure(ctx context.Context, id fragment.LogID, version uint64, c api.LogConfig) (before, after api.LogConfig, _ error) {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return before, after, err
	}
	defer l.release()
	change, err := s.planConfigure(ctx, l, version, c)
	if err != nil {
		return before, after, err
	}
	return change.before.Config, change.after, s.checkCommand(change.command)
}

// CheckDelete returns what the deletion of a log, or of the topic whose partition 0 it is, would be refused with.
// It changes nothing.
func (s *Service) CheckDelete(ctx context.Context, id fragment.LogID, topic, erase bool) error {
	if erase {
		if err := s.keys.Erase(ctx, id, nil); err != nil {
			return err
		}
	}
	if topic {
		return s.checkCommand(fsm.NewDeleteTopic(id))
	}
	return s.checkCommand(fsm.NewDeleteLog(id))
}

func (s *Service) checkCommand(c *fsmpb.Command) (err error) {
	s.meta.View(func(m *fsm.State) { err = m.CheckLogCommand(c) })
	return metadata.Refusal(err)
}
