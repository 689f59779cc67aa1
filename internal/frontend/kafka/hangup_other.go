//go:build !linux

package kafka

import "net"

// hasHungUp cannot tell here. The connection ends when a response cannot be sent.
func hasHungUp(net.Conn) bool { return false }
