package statuscmd

import (
	"fmt"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// keysStatus is the part of wpd status about encrypted logs.
type keysStatus struct {
	Locked      string `json:"locked,omitempty"` // why the node has no key at all
	Unavailable uint64 `json:"unavailable"`      // keys that logs need and the node lacks
	NotOwner    string `json:"not_owner,omitempty"`
}

func keysOf(k *adminv1.Keys) *keysStatus {
	if k == nil {
		return nil
	}
	return &keysStatus{k.GetLocked(), k.GetUnavailable(), k.GetNotOwner()}
}

func (k *keysStatus) lines() (lines []string) {
	switch {
	case k == nil:
		return nil
	case k.Locked != "":
		lines = append(lines, fmt.Sprintf("all encrypted logs are locked at this node (%s): %s", output.Plural(int(k.Unavailable), "key"), k.Locked))
	case k.Unavailable > 0:
		lines = append(lines, fmt.Sprintf("this node lacks %s; wpd key status names the logs", output.Plural(int(k.Unavailable), "key")))
	}
	if k.NotOwner != "" {
		lines = append(lines, k.NotOwner)
	}
	return lines
}
