package fsm

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// CheckLogCommand returns what a command of NewConfigureLog, NewDeleteLog or NewDeleteTopic would be refused with.
func (s *State) CheckLogCommand(c *fsmpb.Command) error {
	if configure := c.GetConfigureLog(); configure != nil {
		_, _, err := s.planConfigureLog(configure)
		return err
	}
	if topic := c.GetDeleteTopic(); topic != nil {
		return s.checkDeleteTopic(topic)
	}
	l, err := s.log(fragment.LogID(c.GetDeleteLog().GetLog()))
	if err != nil {
		return err
	}
	if err := refusePartition(l, "delete"); err != nil {
		return err
	}
	return l.checkNoHold()
}

func (s *State) checkDeleteTopic(c *fsmpb.DeleteLog) error {
	first, _, err := s.firstPartition(c.GetLog())
	if err != nil {
		return err
	}
	for _, l := range s.partitionsOf(first.ID) {
		if err := l.checkNoHold(); err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) checkNoHold() error {
	if h, held := l.LowestHold(); held {
		return &api.HeldError{Log: l.Name, Hold: h}
	}
	return nil
}

// TrashWouldKeep reports whether the trash would take an owner's new item of so many logs.
func (s *State) TrashWouldKeep(owner string, logs int) bool {
	if s.trashWindow == 0 {
		return false
	}
	_, fits := s.makeRoomInTrash(owner, logs)
	return fits
}

// TrashWouldEvict returns the owner's items that would make room for its new one of so many logs.
func (s *State) TrashWouldEvict(owner string, logs int) []*TrashItem {
	if s.trashWindow == 0 {
		return nil
	}
	evicted, _ := s.makeRoomInTrash(owner, logs)
	return evicted
}
