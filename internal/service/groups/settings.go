package groups

import (
	"cmp"
	"fmt"
	"time"
)

// The defaults of Settings. The times are Kafka's.
const (
	RetentionDefault    = 7 * 24 * time.Hour
	SessionDefault      = 45 * time.Second
	HeartbeatDefault    = 5 * time.Second
	TokenPercentDefault = 50
)

// Settings are what an operator chooses. A group has those of its coordinator. Zero is the default.
type Settings struct {
	// Retention is how long offsets are kept that no member uses.
	Retention time.Duration
	// Session and Heartbeat are for the incremental protocol. A classic member brings its own.
	Session, Heartbeat time.Duration
	// TokenPercent is a token's quota in each shard, as a part of what all other groups leave.
	TokenPercent int
}

func (s Settings) withDefaults() Settings {
	return Settings{
		Retention: cmp.Or(s.Retention, RetentionDefault), TokenPercent: cmp.Or(s.TokenPercent, TokenPercentDefault),
		Session: cmp.Or(s.Session, SessionDefault), Heartbeat: cmp.Or(s.Heartbeat, HeartbeatDefault),
	}
}

// Check returns an error unless a Service can work with the settings.
func (s Settings) Check() error {
	switch s = s.withDefaults(); {
	case s.Retention < 0:
		return fmt.Errorf("the retention of groups' offsets is %v; want a positive time", s.Retention)
	case s.TokenPercent < 0 || s.TokenPercent > 100:
		return fmt.Errorf("a token's quota for groups is %d percent; want 1 to 100", s.TokenPercent)
	case s.Session < sessionMin || s.Session > sessionMax:
		return fmt.Errorf("the session timeout of groups is %v; want %v to %v", s.Session, sessionMin, sessionMax)
	case s.Heartbeat < time.Millisecond || s.Heartbeat >= s.Session:
		return fmt.Errorf("the heartbeat interval of groups is %v; want at least 1ms, and less than their session timeout of %v", s.Heartbeat, s.Session)
	}
	return nil
}

// Settings returns this node's settings, with the defaults filled in.
func (s *Service) Settings() Settings { return s.cfg.Settings }
