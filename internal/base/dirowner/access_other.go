//go:build !linux

package dirowner

func keepsAccess() bool { return true }
