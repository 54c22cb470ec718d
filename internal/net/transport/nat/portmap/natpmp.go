package portmap

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"
)

// natPMP is a NAT-PMP client of one router.
type natPMP struct {
	router    netip.AddrPort
	epoch     time.Duration // the age of the router's mapping table at the last check
	checkedAt time.Time     // zero before the first check
}

const (
	natPMPPort           = 5351
	natPMPInitialTimeout = 250 * time.Millisecond // timeout of the first attempt; it doubles with each further attempt
	natPMPAttempts       = 4
)

func defaultNATPMP() (netip.AddrPort, error) {
	ip, err := defaultGateway()
	return netip.AddrPortFrom(ip, natPMPPort), err
}

// findNATPMP returns a finder for the router at an address, which is looked up for each search.
func findNATPMP(address func() (netip.AddrPort, error)) finder {
	return func(ctx context.Context) iter.Seq[gateway] {
		return func(yield func(gateway) bool) {
			at, err := address()
			if err != nil {
				return
			}
			n := &natPMP{router: at}
			if _, _, err := n.check(ctx); err == nil {
				yield(n)
			}
		}
	}
}

func (n *natPMP) check(ctx context.Context) (external netip.Addr, lost bool, err error) {
	response, err := n.roundTrip(ctx, []byte{0, 0}, 12)
	if err != nil {
		return netip.Addr{}, false, err
	}
	epoch, now := time.Duration(binary.BigEndian.Uint32(response[4:]))*time.Second, time.Now()
	lost = !n.checkedAt.IsZero() && epochJumped(epoch-n.epoch, now.Sub(n.checkedAt))
	n.epoch, n.checkedAt = epoch, now
	return specified(netip.AddrFrom4([4]byte(response[8:]))), lost, nil
}

// epochJumped reports whether the router's epoch has advanced differently from the local clock, with the tolerance of
// RFC 6886, section 3.6. If it is behind, the router has restarted. If it is ahead, this host was suspended, and its
// mappings may have expired.
func epochJumped(advanced, elapsed time.Duration) bool {
	return (advanced - elapsed).Abs() > elapsed/8+2*time.Second
}

// specified returns the invalid address for 0.0.0.0, which routers report while they are offline.
func specified(ip netip.Addr) netip.Addr {
	if ip.IsUnspecified() {
		return netip.Addr{}
	}
	return ip
}

func (n *natPMP) add(ctx context.Context, p Port, preferred uint16) (lease, error) {
	l, err := n.requestMapping(ctx, p, lease{preferred, requestedLifetime})
	if err == nil && (l.external == 0 || l.lifetime == 0) {
		err = fmt.Errorf("the router granted no mapping for %v", p)
	}
	return l, err
}

func (n *natPMP) remove(ctx context.Context, p Port, _ uint16) error {
	_, err := n.requestMapping(ctx, p, lease{})
	return err
}

func (n *natPMP) requestMapping(ctx context.Context, p Port, want lease) (lease, error) {
	operation := byte(2)
	if p.UDP {
		operation = 1
	}
	b := []byte{0, operation, 0, 0}
	b = binary.BigEndian.AppendUint16(b, p.Number)
	b = binary.BigEndian.AppendUint16(b, want.external)
	b = binary.BigEndian.AppendUint32(b, uint32(want.lifetime.Seconds()))
	response, err := n.roundTrip(ctx, b, 16)
	if err != nil {
		return lease{}, err
	}
	if got := binary.BigEndian.Uint16(response[8:]); got != p.Number {
		return lease{}, fmt.Errorf("the router responded for port %d, not %d", got, p.Number)
	}
	return lease{binary.BigEndian.Uint16(response[10:]), time.Duration(binary.BigEndian.Uint32(response[12:])) * time.Second}, nil
}

// roundTrip sends a request, with retransmissions, and returns the first size bytes of the response. It returns
// ErrNoRouter if there is no response.
func (n *natPMP) roundTrip(ctx context.Context, request []byte, size int) ([]byte, error) {
	c, err := new(net.Dialer).DialContext(ctx, "udp", n.router.String())
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	response := make([]byte, 64)
	for try := range natPMPAttempts {
		if _, err := c.Write(request); err != nil {
			return nil, err
		}
		c.SetReadDeadline(time.Now().Add(natPMPInitialTimeout << try))
		for {
			got, err := c.Read(response)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			} else if err != nil {
				return nil, err
			}
			if got < 4 || response[1] != request[1]|0x80 {
				continue
			}
			if code := binary.BigEndian.Uint16(response[2:]); code != 0 {
				return nil, fmt.Errorf("the router rejected the request with NAT-PMP code %d", code)
			}
			if got >= size {
				return response[:size], nil
			}
		}
	}
	return nil, ErrNoRouter
}

// routesFile lists the kernel's routes, one per line; see proc_net(5). The columns start with the interface, the
// destination and the gateway. Addresses are hexadecimal numbers in host byte order.
const routesFile = "/proc/net/route"

// defaultGateway returns the gateway of the default IPv4 route. It fails on systems other than Linux.
func defaultGateway() (netip.Addr, error) {
	routes, err := os.ReadFile(routesFile)
	if err != nil {
		return netip.Addr{}, err
	}
	return parseGateway(string(routes))
}

func parseGateway(routes string) (netip.Addr, error) {
	for line := range strings.Lines(routes) {
		f := strings.Fields(line)
		if len(f) < 8 || f[1] != "00000000" || f[7] != "00000000" {
			continue
		}
		var ip [4]byte
		if n, err := hex.Decode(ip[:], []byte(f[2][:min(len(f[2]), 8)])); err != nil || n != 4 {
			continue
		}
		binary.NativeEndian.PutUint32(ip[:], binary.BigEndian.Uint32(ip[:]))
		if a := netip.AddrFrom4(ip); !a.IsUnspecified() {
			return a, nil
		}
	}
	return netip.Addr{}, errors.New("no default route")
}
