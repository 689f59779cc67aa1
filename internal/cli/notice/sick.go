package notice

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// SickNode is the leader's verdict about a node.
type SickNode struct {
	Node    string    `json:"node"`
	Cause   string    `json:"cause"`
	Symptom string    `json:"symptom"`
	Since   time.Time `json:"since"`
}

// SickNodeOf returns nil for nil.
func SickNodeOf(s *adminv1.SickNode) *SickNode {
	if s == nil {
		return nil
	}
	return &SickNode{Node: s.GetNodeId(), Cause: s.GetCause(), Symptom: s.GetSymptom(), Since: time.UnixMicro(s.GetSinceMicros()).UTC()}
}

// Text says which node is sick, since when, and why.
func (s *SickNode) Text() string {
	return fmt.Sprintf("%s has been sick since %s: %s", s.Node, s.Since.Local().Format(time.DateTime), s.Symptom)
}
