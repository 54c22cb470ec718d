//go:build linux

package netlab

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// Capture records the packets that cross a host's network interface in either direction.
type Capture struct {
	fd   int
	stop chan struct{}
	done chan struct{}

	mu   sync.Mutex
	seen []string // distinct packet descriptions; guarded by mu
}

// Capture starts recording the packets of host i until the capture is closed.
func (n *Network) Capture(i int) (*Capture, error) {
	c := &Capture{stop: make(chan struct{}), done: make(chan struct{})}
	err := n.Inside(i, func() error {
		dev, err := unix.NewIfreq("eth0")
		if err != nil {
			return err
		}
		all := binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, unix.ETH_P_ALL))
		if c.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, int(all)); err != nil {
			return err
		}
		if err = unix.IoctlIfreq(c.fd, unix.SIOCGIFINDEX, dev); err == nil {
			err = unix.Bind(c.fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: int(dev.Uint32())})
		}
		if err == nil {
			err = unix.SetsockoptTimeval(c.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 50_000})
		}
		if err != nil {
			unix.Close(c.fd)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("capture packets: %w", err)
	}
	go c.run()
	return c, nil
}

func (c *Capture) run() {
	defer close(c.done)
	defer unix.Close(c.fd)
	frame := make([]byte, 1<<16)
	for {
		n, _, err := unix.Recvfrom(c.fd, frame, 0)
		if err == nil {
			if text := describe(frame[:n]); text != "" {
				c.mu.Lock()
				if !slices.Contains(c.seen, text) {
					c.seen = append(c.seen, text)
				}
				c.mu.Unlock()
			}
			continue // drain the socket before honoring Close
		}
		if chans.Ready(c.stop) {
			return
		}
	}
}

// Seen returns the distinct descriptions of the captured packets, such as "UDP to 224.0.0.251:5353". It omits the
// ICMPv6 packets that the kernel sends automatically.
func (c *Capture) Seen() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.seen)
}

// Close stops the capture after recording all packets that were sent before the call.
func (c *Capture) Close() {
	close(c.stop)
	<-c.done
}

// describe summarizes an Ethernet frame. It returns "" for ICMPv6, which the kernel uses for neighbor and router
// discovery.
func describe(frame []byte) string {
	if len(frame) < 14 {
		return "a short frame"
	}
	kind, p := binary.BigEndian.Uint16(frame[12:]), frame[14:]
	var protocol byte
	var to netip.Addr
	switch {
	case kind == unix.ETH_P_ARP && len(p) >= 28:
		targetIP, _ := netip.AddrFromSlice(p[24:28])
		return "ARP for " + targetIP.String()
	case kind == unix.ETH_P_IP && len(p) >= 20:
		protocol = p[9]
		to, _ = netip.AddrFromSlice(p[16:20])
		p = p[min(len(p), int(p[0]&15)*4):]
	case kind == unix.ETH_P_IPV6 && len(p) >= 40:
		protocol = p[6]
		to, _ = netip.AddrFromSlice(p[24:40])
		// hop-by-hop options carry multicast listener reports
		if protocol == unix.IPPROTO_ICMPV6 || protocol == unix.IPPROTO_HOPOPTS {
			return ""
		}
		p = p[40:]
	default:
		return fmt.Sprintf("a frame of type %#x", kind)
	}
	names := map[byte]string{unix.IPPROTO_TCP: "TCP", unix.IPPROTO_UDP: "UDP"}
	if names[protocol] == "" || len(p) < 4 {
		return fmt.Sprintf("protocol %d to %s", protocol, to)
	}
	return names[protocol] + " to " + netip.AddrPortFrom(to, binary.BigEndian.Uint16(p[2:])).String()
}
