package fsm

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// CheckLogCommand returns what a command of NewConfigureLog, NewDeleteLog or NewDeleteTopic would be refused with.
func (s *State) CheckLogCommand(c *fsmpb.Command) error {
	if err := s.Proposable(c); err != nil {
		return err
	}
	if configure := c.GetConfigureLog(); configure != nil {
		return s.checkConfigureLog(configure)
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

func (s *State) checkConfigureLog(c *fsmpb.ConfigureLog) error {
	if err := checkConfig(configOf(c.GetConfig())); err != nil {
		return err
	}
	l, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return err
	}
	if err := refusePartition(l, "set"); err != nil {
		return err
	}
	if c.GetVersion() != l.ConfigVersion {
		return &StaleError{What: "config version", Of: l.of(), Have: l.ConfigVersion, Want: c.GetVersion()}
	}
	return nil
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
		return &HeldError{Log: l.Name, Hold: h}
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
