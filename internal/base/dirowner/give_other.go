//go:build !unix

package dirowner

func give(string) error { return nil }
