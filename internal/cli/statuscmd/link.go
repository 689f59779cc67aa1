package statuscmd

import (
	"strings"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// fullLink has the rates of the directions in which a node's link to the bucket is the limit.
type fullLink struct {
	Up   float64 `json:"up_mb_per_s,omitempty"`
	Down float64 `json:"down_mb_per_s,omitempty"`
}

// fullLinkOf returns nil if the link is not the limit.
func fullLinkOf(s *adminv1.Stats) *fullLink {
	up, down := s.GetFullUplinkBytesPerSecond(), s.GetFullDownlinkBytesPerSecond()
	if up == 0 && down == 0 {
		return nil
	}
	return &fullLink{Up: output.Round(float64(up) / 1e6), Down: output.Round(float64(down) / 1e6)}
}

func (l *fullLink) text() string {
	var directions []string
	if l.Up > 0 {
		directions = append(directions, "uploads at about "+output.Digits(l.Up)+" MB/s")
	}
	if l.Down > 0 {
		directions = append(directions, "downloads at about "+output.Digits(l.Down)+" MB/s")
	}
	return "the way to the bucket limits " + strings.Join(directions, " and ") + "; bulk clients wait their turn"
}
