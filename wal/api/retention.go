package api

import (
	"github.com/wpd-io/wpd/fragment"
)

// RecoveryHold is the name of the hold with which a recovery pauses a log's retention.
const RecoveryHold = "wpd.recovery"

// Hold keeps a log's entries from an LSN on from being trimmed, and the log from being deleted.
type Hold struct {
	Name string       // follows the rules for a log's name
	From fragment.LSN // the first LSN that is kept
}
