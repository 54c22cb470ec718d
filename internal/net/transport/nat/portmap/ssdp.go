package portmap

import (
	"bufio"
	"bytes"
	"context"
	"iter"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"
)

var ssdpGroup = netip.MustParseAddrPort("239.255.255.250:1900")

const (
	searchTimeout = 2500 * time.Millisecond
	drainTimeout  = 10 * time.Millisecond // to read a response that is already queued
	maxResponses  = 256                   // some devices respond many times to every search
	maxDevices    = 16
)

// findUPnP returns a finder for the WAN services of the routers that respond to an SSDP search at an address.
func findUPnP(group netip.AddrPort) finder {
	return func(ctx context.Context) iter.Seq[gateway] {
		return func(yield func(gateway) bool) {
			for at := range search(ctx, group) {
				for _, u := range describe(ctx, at) {
					if !yield(u) {
						return
					}
				}
			}
		}
	}
}

// search yields the description URL of each device that responds.
func search(ctx context.Context, group netip.AddrPort) iter.Seq[string] {
	return func(yield func(string) bool) {
		c, err := new(net.ListenConfig).ListenPacket(ctx, "udp4", ":0")
		if err != nil {
			return
		}
		defer c.Close()
		defer context.AfterFunc(ctx, func() { c.Close() })()
		request := "M-SEARCH * HTTP/1.1\r\nHOST: " + group.String() + "\r\nMAN: \"ssdp:discover\"\r\nMX: 1\r\n" +
			"ST: urn:schemas-upnp-org:device:InternetGatewayDevice:1\r\n\r\n" // Version 2 devices respond too.
		for range 2 { // Send twice, in case a packet is lost.
			if _, err := c.WriteTo([]byte(request), net.UDPAddrFromAddrPort(group)); err != nil {
				return
			}
		}
		end := time.Now().Add(searchTimeout)
		b := make([]byte, 2<<10)
		var seen []string
		for range maxResponses {
			// A slow device can use up the search time while the router's response is queued.
			c.SetReadDeadline(time.Now().Add(max(time.Until(end), drainTimeout)))
			n, from, err := c.ReadFrom(b)
			if err != nil {
				return
			}
			if at := parseLocation(b[:n], from); at != "" && !slices.Contains(seen, at) {
				seen = append(seen, at)
				if !yield(at) || len(seen) == maxDevices {
					return
				}
			}
		}
	}
}

// parseLocation returns the description URL in an SSDP response. It returns "" unless the URL points to the sender
// itself, so that a device cannot direct requests to a third party.
func parseLocation(response []byte, from net.Addr) string {
	r, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(response)), nil)
	if err != nil {
		return ""
	}
	r.Body.Close()
	at := r.Header.Get("Location")
	u, err := url.Parse(at)
	if err != nil || u.Scheme != "http" {
		return ""
	}
	device, err := netip.ParseAddrPort(from.String())
	if ip, e := netip.ParseAddr(u.Hostname()); err != nil || e != nil || ip != device.Addr().Unmap() {
		return ""
	}
	return at
}
