//go:build !linux

package doctor

import (
	"errors"
	"math"
	"net"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

func fileLimit() (limit uint64, known bool) {
	n := platform.FileLimit()
	return uint64(n), n < math.MaxInt32
}

func bufferSizes(*net.UDPConn) (int, error) { return 0, errors.ErrUnsupported }

func clockState() (state int, known bool) { return 0, false }

func clockError() error { return nil }
