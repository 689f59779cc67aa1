//go:build !linux && !darwin

package drivers

import (
	"errors"
	"net"
)

func limitUnsent(net.Conn, int) error { return errors.ErrUnsupported }
