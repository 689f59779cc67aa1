//go:build !linux

package readcmd

import "io"

// gaugeOf returns nil, because FIONREAD at a pipe's writing end counts the unread bytes only on Linux.
func gaugeOf(io.Writer) pipeGauge { return nil }
