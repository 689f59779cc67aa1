//go:build !unix

package dirowner

func give(string) error { return nil }

func sharedByGroup(string) bool { return false }
