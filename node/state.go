package node

import (
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/contract/membership/nodestate"
)

func init() {
	nodestate.View = func(n any, f func(*fsm.State)) { n.(*Node).member.View(f) }
}
