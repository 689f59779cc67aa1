package metalog

import (
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// isPaced reports whether a command waits for the request budget. The paced ones are those that clients cause for each log, at any
// rate. The others are rare, or must not fall behind: for example cuts, seals, collection, the holds of cursors and revocations.
func isPaced(command []byte) bool {
	c, err := fsm.Decode(command)
	if err != nil {
		return false // the machine reports that
	}
	switch c.GetCommand().(type) {
	case *fsmpb.Command_CreateLog, *fsmpb.Command_ForkLog, *fsmpb.Command_ConfigureLog, *fsmpb.Command_DeleteLog,
		*fsmpb.Command_Attach, *fsmpb.Command_OpenExclusive, *fsmpb.Command_ReleaseExclusive, *fsmpb.Command_Trim:
		return true
	}
	return false
}
