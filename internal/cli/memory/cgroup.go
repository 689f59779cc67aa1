package memory

import (
	"errors"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// ContainerLimit returns the lowest memory limit of the process's control group and its parents; 0: there is none.
func ContainerLimit() (int64, error) {
	limit, err := memlimit.FromCgroup()
	if errors.Is(err, memlimit.ErrNoLimit) || errors.Is(err, memlimit.ErrNoCgroup) || errors.Is(err, memlimit.ErrCgroupsNotSupported) {
		return 0, nil
	}
	return int64(limit), err
}
