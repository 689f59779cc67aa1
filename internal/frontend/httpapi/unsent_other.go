//go:build !linux

package httpapi

import "net"

func limitUnsent(*net.TCPConn) {}
