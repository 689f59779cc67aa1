package api

import (
	"fmt"
	"strings"
)

// WholeRead returns the request of a strict read, whose caller knows the log by a name. That is empty if it has only the id.
func WholeRead(r ReadRequest, name string) ReadRequest {
	namesTopic := name != "" && !strings.Contains(name, "~")
	r.WholeLog = true
	r.WholeTopic = r.WholeTopic || namesTopic
	return r
}

// CheckWhole refuses a read that would give only a part of what its caller has asked for. See ReadRequest.WholeLog
// and WholeTopic. restoring says that the log's restore has not finished.
func CheckWhole(r ReadRequest, log string, partitions int, restoring bool) error {
	topic, _, _ := strings.Cut(log, "~")
	switch {
	case r.WholeTopic && partitions > 1:
		return fmt.Errorf("%w: %s is a topic with %d partitions, and a read covers only one; read %[2]s~0 to %[2]s~%[4]d, %[5]s",
			ErrInvalid, topic, partitions, partitions-1, acceptLess)
	case r.WholeLog && !r.Follow && restoring:
		return fmt.Errorf("%w: %s may be incomplete, because its restore has not finished; run the restore to its end, keep what has arrived with wpd log promote %s, %s",
			ErrInvalid, log, topic, acceptLess)
	}
	return nil
}
