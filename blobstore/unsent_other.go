//go:build !linux && !darwin

package blobstore

import (
	"errors"
	"net"
)

func limitUnsent(net.Conn, int) error { return errors.ErrUnsupported }
