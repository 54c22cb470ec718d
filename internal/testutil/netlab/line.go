//go:build linux

package netlab

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// maxInFlight is how many frames a [Line] holds in each direction. It drops further frames.
const maxInFlight = 4096

// Line is an Ethernet link with latency and packet loss. This process copies its frames, so the kernel needs no netem.
type Line struct {
	ends    []*os.File
	copiers sync.WaitGroup
}

// ConnectSlow is like [Namespace.Connect], but the link delays each frame and drops a fraction of the frames, given by
// loss, in each direction. It returns [ErrNoTun] if the host has no TAP devices.
func (n *Namespace) ConnectSlow(device string, peer *Namespace, peerDevice string, delay time.Duration, loss float64) (*Line, error) {
	l := new(Line)
	if err := errors.Join(l.addEnd(n, device), l.addEnd(peer, peerDevice)); err != nil {
		l.Close()
		return nil, err
	}
	l.copy(l.ends[0], l.ends[1], delay, loss)
	l.copy(l.ends[1], l.ends[0], delay, loss)
	return l, nil
}

func (l *Line) addEnd(n *Namespace, device string) error {
	err := n.Inside(func() error {
		end, err := openTun(device, unix.IFF_TAP)
		if err == nil {
			l.ends = append(l.ends, end)
		}
		return err
	})
	if err != nil {
		return err
	}
	return n.IP("link set " + device + " up")
}

// copy starts copying frames in one direction until from is closed.
func (l *Line) copy(from, to *os.File, delay time.Duration, loss float64) {
	inFlight := make(chan packet, maxInFlight)
	l.copiers.Go(func() {
		defer close(inFlight)
		buf := make([]byte, 1<<16)
		for {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			if rand.Float64() >= loss && len(inFlight) < maxInFlight {
				inFlight <- packet{time.Now().Add(delay), slices.Clone(buf[:n])}
			}
		}
	})
	l.copiers.Go(func() {
		for p := range inFlight {
			time.Sleep(time.Until(p.deliverAt))
			_, _ = to.Write(p.bytes) // An interface that is down drops the frame.
		}
	})
}

// Close removes the link.
func (l *Line) Close() {
	for _, end := range l.ends {
		end.Close()
	}
	l.copiers.Wait()
}

// openTun creates a device in the namespace of the calling thread. kind is IFF_TUN or IFF_TAP.
func openTun(name string, kind uint16) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoTun, err)
	}
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(kind | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("%w: %w", ErrNoTun, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}
