package localdisk

import "golang.org/x/sys/unix"

// keepsAccess reports whether root is known to be able to use a file that it has given away.
// A container may have dropped that capability.
func keepsAccess() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[0].Effective&(1<<unix.CAP_DAC_OVERRIDE) != 0
}
