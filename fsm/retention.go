package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// Expiry is a trim that a log's retention settings ask for.
type Expiry struct {
	Log     fragment.LogID
	Version uint64       // the ConfigVersion that it was computed from
	Before  fragment.LSN // at most the durable tail; the proposer vouches for that
}

// NewSetHold creates a hold, or moves the one of that name. from 0 means the first LSN that
// is left. Result.Log is the log. Refused with *RangeError if from is trimmed already,
// *NotFoundError, *InvalidError.
func NewSetHold(id fragment.LogID, name string, from fragment.LSN) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_SetHold{SetHold: &fsmpb.SetHold{Log: uint64(id), Name: name, From: uint64(from)}}}
}

// NewReleaseHold removes a hold. Result.Log is the log. Refused with *NotFoundError, whose
// What is "hold" or "log".
func NewReleaseHold(id fragment.LogID, name string) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_ReleaseHold{ReleaseHold: &fsmpb.ReleaseHold{Log: uint64(id), Name: name}}}
}

// NewExpire trims up to ExpiriesMax logs at a time. It skips a log that was deleted or
// configured since, and trims no further than a hold allows.
func NewExpire(now fragment.Micros, logs []Expiry) *fsmpb.Command {
	c := &fsmpb.Expire{TimeMicros: int64(now)}
	for _, x := range logs {
		c.Logs = append(c.Logs, &fsmpb.Expiry{Log: uint64(x.Log), Version: x.Version, Before: uint64(x.Before)})
	}
	return &fsmpb.Command{Command: &fsmpb.Command_Expire{Expire: c}}
}

// LowestHold returns the hold that keeps the most of the log.
func (l *Log) LowestHold() (api.Hold, bool) {
	if len(l.Holds) == 0 {
		return api.Hold{}, false
	}
	return slices.MinFunc(l.Holds, func(a, b api.Hold) int { return cmp.Compare(a.From, b.From) }), true
}

// Floor returns the lowest LSN that the log or a fork still needs of what a log stored under
// an attachment. It is false if nothing of that is needed. A floor only rises.
func (s *State) Floor(id fragment.LogID, a fragment.Attachment) (fragment.LSN, bool) {
	needed := Union(s.Uses(id, a))
	if len(needed) == 0 {
		return 0, false
	}
	return needed[0].From, true
}

func (l *Log) findHold(name string) (int, bool) {
	return slices.BinarySearchFunc(l.Holds, name, func(h api.Hold, name string) int { return strings.Compare(h.Name, name) })
}

func (s *State) setHold(c *fsmpb.SetHold) (Result, error) {
	if err := checkHoldName(c.GetName()); err != nil {
		return Result{}, err
	}
	old, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	h := api.Hold{Name: c.GetName(), From: cmp.Or(fragment.LSN(c.GetFrom()), old.Start())}
	if h.From < old.Start() || h.From > lsnMax {
		return Result{}, &RangeError{What: "hold", Of: old.of(), Value: uint64(h.From), From: uint64(old.Start()), To: lsnMax + 1}
	}
	next := *old
	next.Holds = slices.Clone(old.Holds)
	switch i, found := old.findHold(h.Name); {
	case found:
		next.Holds[i] = h
	case len(old.Holds) >= HoldsMax:
		return Result{}, &InvalidError{Field: "hold", Reason: fmt.Sprintf("log %q has %d holds, which is the limit: release one first", old.Name, HoldsMax)}
	default:
		next.Holds = slices.Insert(next.Holds, i, h)
	}
	s.putLog(&next)
	return Result{Log: &next}, nil
}

func (s *State) releaseHold(c *fsmpb.ReleaseHold) (Result, error) {
	old, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	i, found := old.findHold(c.GetName())
	if !found {
		return Result{}, &NotFoundError{What: "hold", Key: fmt.Sprintf("%.300q on log %q", c.GetName(), old.Name)}
	}
	next := *old
	next.Holds = slices.Concat(old.Holds[:i], old.Holds[i+1:])
	s.putLog(&next)
	return Result{Log: &next}, nil
}

func (s *State) expire(c *fsmpb.Expire) (Result, error) {
	for _, x := range c.GetLogs() {
		old, ok := s.Log(fragment.LogID(x.GetLog()))
		if !ok || old.ConfigVersion != x.GetVersion() || old.Config.RetentionAge == 0 && old.Config.RetentionBytes == 0 {
			continue
		}
		before := min(fragment.LSN(x.GetBefore()), old.endMax())
		if h, held := old.TrimLimit(); held {
			before = min(before, h.From)
		}
		before = old.allowedTrimPoint(before)
		if before > old.Start() {
			next := old.trimmed(before)
			next.Expired = fragment.Micros(c.GetTimeMicros())
			s.putTrimmed(old, next)
		}
	}
	return Result{}, nil
}

func checkHoldName(name string) error {
	if reason := nameFault(name, keyCharacters); reason != "" {
		return &InvalidError{Field: "hold name", Reason: fmt.Sprintf("%.300q %s", name, reason)}
	}
	return nil
}

func (l *Log) checkHolds() error {
	if len(l.Holds) > HoldsMax {
		return fmt.Errorf("it has %d holds", len(l.Holds))
	}
	for i, h := range l.Holds {
		switch {
		case i > 0 && l.Holds[i-1].Name >= h.Name:
			return fmt.Errorf("its hold %.300q is out of order", h.Name)
		case h.From < l.Start():
			return fmt.Errorf("its hold %.300q from %d is below the trim point %d", h.Name, h.From, l.Start())
		}
		if err := checkHoldName(h.Name); err != nil {
			return err
		}
	}
	return nil
}
