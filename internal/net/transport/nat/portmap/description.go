package portmap

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// maxServices limits the WAN services of one device that are tried. Routers list up to three.
const maxServices = 8

// wanService matches the types of the services that map ports.
var wanService = regexp.MustCompile(`^urn:schemas-upnp-org:service:WAN(IP|PPP)Connection:[0-9]$`)

// device is part of a UPnP device description.
type device struct {
	Devices  []device `xml:"deviceList>device"`
	Services []struct {
		Type    string `xml:"serviceType"`
		Control string `xml:"controlURL"`
	} `xml:"serviceList>service"`
}

// describe fetches the description of a device and returns its WAN services, the connected ones first. It returns none if
// the device does not respond or is not a router.
func describe(ctx context.Context, location string) []*upnp {
	at, err := url.Parse(location)
	if err != nil {
		return nil
	}
	body, err := doHTTP(ctx, http.MethodGet, at, "", nil)
	if err != nil {
		return nil
	}
	self, err := localAddress(ctx, at)
	if err != nil {
		return nil
	}
	all := parseServices(body, at)
	var connected, others []*upnp
	for _, u := range all {
		u.self = self
		u.siblings = slices.DeleteFunc(slices.Clone(all), func(o *upnp) bool { return o == u })
		if len(all) == 1 || u.connected(ctx) {
			connected = append(connected, u)
		} else {
			others = append(others, u)
		}
	}
	return append(connected, others...)
}

// parseServices returns the WAN services in a device description that was fetched from the given URL.
func parseServices(description []byte, at *url.URL) (out []*upnp) {
	var root struct {
		Base   string `xml:"URLBase"`
		Device device `xml:"device"`
	}
	if unmarshal(description, &root) != nil {
		return nil
	}
	base := at
	if u, ok := resolve(at, root.Base); ok {
		base = u
	}
	for queue := []device{root.Device}; len(queue) > 0; queue = append(queue[1:], queue[0].Devices...) {
		for _, s := range queue[0].Services {
			kind := strings.TrimSpace(s.Type)
			if control, ok := resolve(base, s.Control); ok && wanService.MatchString(kind) && len(out) < maxServices {
				out = append(out, &upnp{service: kind, control: control})
			}
		}
	}
	return out
}

// resolve resolves a URL in a description. The URL may differ from base in its port, but not in its host, so that a
// device cannot direct requests to a third party.
func resolve(base *url.URL, ref string) (*url.URL, bool) {
	u, err := base.Parse(strings.TrimSpace(ref))
	return u, err == nil && u.Scheme == base.Scheme && u.Hostname() == base.Hostname()
}

// localAddress returns the source address that this host uses to reach a device. It sends no packets.
func localAddress(ctx context.Context, at *url.URL) (string, error) {
	c, err := new(net.Dialer).DialContext(ctx, "udp4", hostPort(at))
	if err != nil {
		return "", err
	}
	defer c.Close()
	self, _, err := net.SplitHostPort(c.LocalAddr().String())
	return self, err
}
