//go:build !linux

package testenv

const memoryDir = ""

func isUsable(string) bool { return false }
