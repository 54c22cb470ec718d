//go:build !linux

package doctor

import (
	"errors"
	"net"
)

func fileLimit() uint64 { return minFiles }

func bufferSizes(*net.UDPConn) (int, error) { return 0, errors.ErrUnsupported }

func clockError() error { return nil }
