//go:build slow

package testlevel

const slow = true
