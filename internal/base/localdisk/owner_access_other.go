//go:build !linux

package localdisk

func keepsAccess() bool { return true }
