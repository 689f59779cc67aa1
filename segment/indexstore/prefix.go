package indexstore

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// PartsPrefix is what the keys of a chain's parts with a PartID.To start with. Parts are listed in
// the order of To, and after the chain's other indexes.
func PartsPrefix(e fragment.Epoch, to uint64) string {
	return fmt.Sprintf("%s%s%016x", fragment.IndexPrefix(e), checked.PartInfix, to)
}
