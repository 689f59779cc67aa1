//go:build !unix

package localdisk

func give(string) error { return nil }

func sharedByGroup(string) bool { return false }
