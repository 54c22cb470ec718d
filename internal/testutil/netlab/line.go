//go:build linux

package netlab

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// maxInFlight is how many frames a [Line] holds in each direction. It drops further frames.
const maxInFlight = 4096

// Quality describes each direction of a link.
type Quality struct {
	Delay         time.Duration // one-way latency
	Loss          float64       // fraction of the packets that are dropped at random
	BitsPerSecond float64       // zero means unlimited
	MaxQueueDelay time.Duration // packets that would wait longer for their transmission are dropped
}

// Line is a link with a [Quality]. This process copies its frames, so the kernel needs no netem.
type Line struct {
	ends      []*os.File
	copiers   sync.WaitGroup
	delivered atomic.Int64 // bytes in both directions
}

// ConnectSlow is like [Namespace.Connect], but the link delays each frame and drops a fraction of the frames, given by
// loss, in each direction. It returns [ErrNoTun] if the host has no TAP devices.
func (n *Namespace) ConnectSlow(device string, peer *Namespace, peerDevice string, delay time.Duration, loss float64) (*Line, error) {
	return n.connectLine(device, peer, peerDevice, unix.IFF_TAP, Quality{Delay: delay, Loss: loss})
}

// connectLine connects two new devices. kind is IFF_TUN or IFF_TAP.
func (n *Namespace) connectLine(device string, peer *Namespace, peerDevice string, kind uint16, q Quality) (*Line, error) {
	l := new(Line)
	if err := errors.Join(l.addEnd(n, device, kind), l.addEnd(peer, peerDevice, kind)); err != nil {
		l.Close()
		return nil, err
	}
	l.copy(l.ends[0], l.ends[1], q)
	l.copy(l.ends[1], l.ends[0], q)
	return l, nil
}

func (l *Line) addEnd(n *Namespace, device string, kind uint16) error {
	err := n.Inside(func() error {
		end, err := openTun(device, kind)
		if err == nil {
			l.ends = append(l.ends, end)
		}
		return err
	})
	if err != nil {
		return err
	}
	// With the default length of its queue, the device drops bursts before the line has read them.
	return n.IP(fmt.Sprintf("link set %s txqueuelen %d up", device, maxInFlight))
}

// copy starts copying frames in one direction until from is closed.
func (l *Line) copy(from, to *os.File, q Quality) {
	inFlight := make(chan packet, maxInFlight)
	l.copiers.Go(func() {
		defer close(inFlight)
		buf := make([]byte, 1<<16)
		var busyUntil time.Time // when the last frame has been transmitted
		for {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			now := time.Now()
			wait := max(busyUntil.Sub(now), 0)
			if wait > q.MaxQueueDelay || rand.Float64() < q.Loss || len(inFlight) == maxInFlight {
				continue
			}
			if q.BitsPerSecond > 0 {
				wait += time.Duration(float64(8*n) / q.BitsPerSecond * float64(time.Second))
			}
			busyUntil = now.Add(wait)
			inFlight <- packet{busyUntil.Add(q.Delay), slices.Clone(buf[:n])}
		}
	})
	l.copiers.Go(func() {
		for p := range inFlight {
			time.Sleep(time.Until(p.deliverAt))
			n, _ := to.Write(p.bytes) // An interface that is down drops the frame.
			l.delivered.Add(int64(n))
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
