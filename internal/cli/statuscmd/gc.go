package statuscmd

import (
	"context"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/cli/output"
)

// gcStatusPatience bounds the wait for a node that is starting.
const gcStatusPatience = 2 * time.Second

// gcProblems is the part of wpd status about garbage collection and checkpoints.
type gcProblems struct {
	LastError  string `json:"last_error,omitempty"`
	BucketFull bool   `json:"bucket_full,omitempty"`
	Unknown    string `json:"unknown,omitempty"` // why the node did not tell
}

// readGCProblems returns nil if the node has none. The rest of the status is of use without an answer.
func readGCProblems(ctx context.Context, a nodeAdmin, node string) *gcProblems {
	ctx, cancel := context.WithTimeout(ctx, gcStatusPatience)
	defer cancel()
	s, err := a.GCStatus(ctx)
	if err != nil {
		return &gcProblems{Unknown: err.Error()}
	}
	for _, n := range s.GetNodes() {
		if n.GetNodeId() == node && (n.GetLastError() != "" || n.GetBucketFull()) {
			return &gcProblems{LastError: n.GetLastError(), BucketFull: n.GetBucketFull()}
		}
	}
	return nil
}

func (p *gcProblems) lines(ink output.Ink) (lines []string) {
	if p == nil {
		return nil
	}
	if p.Unknown != "" {
		lines = append(lines, ink.Dim("not known: "+p.Unknown))
	}
	if p.BucketFull {
		lines = append(lines, ink.Red("the bucket's disk or quota is full"))
	}
	for l := range strings.Lines(p.LastError) {
		lines = append(lines, ink.Red("failed: "+strings.TrimSpace(l)))
	}
	return lines
}
