package certs

import (
	"errors"
	"net"
	"net/netip"
)

// ErrPlainToken is a token that would cross a network in plain text.
var ErrPlainToken = errors.New("a token is not sent without TLS, except to the loopback")

// IsLoopback reports whether host:port is on this machine, without a DNS lookup.
func IsLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback() || host == "localhost"
}
