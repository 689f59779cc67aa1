package export

import (
	"fmt"

	"github.com/wpd-io/wpd"
)

// checkLargeValue is called for each entry that gets a row. The chunks of a large value are rows of
// their own, so the export has all its bytes. A filter leaves chunks out, and so must select no large value.
func (x *Exporter) checkLargeValue(e wpd.Entry) error {
	size, large := e.LargeValue()
	if !large {
		return nil
	}
	where := x.dest.layout().name(e.LSN)
	if x.cfg.Filter != nil {
		return fmt.Errorf(`%w: --where selects the large value of %d bytes at %s, but not its chunks; export to a new destination without --where, or with && !("wpd.value" in headers)`,
			wpd.ErrInvalid, size, where)
	}
	x.once("large values", fmt.Errorf("%s is a large value: its row has no data, which is in the rows of its chunks; docs/internals/format/logs.md#large-values says how to join them", where))
	return nil
}
