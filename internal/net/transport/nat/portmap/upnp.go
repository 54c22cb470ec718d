package portmap

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"time"
)

// upnp is a client of one WANIPConnection or WANPPPConnection service of a router.
type upnp struct {
	service  string // service type URN
	control  *url.URL
	self     string  // the address of this host on the router's network
	siblings []*upnp // the other WAN services of the router

	// listed holds the external ports of the mappings that the router listed right after creating them. A missing entry
	// means a lost mapping only for these ports.
	listed map[Port]uint16
}

// Error codes of the WANIPConnection service.
const (
	actionFailed      = 501 // some routers report a conflict with this code
	conflictInMapping = 718
	onlyPermanent     = 725
	conflictWithOther = 729 // conflict with a mapping that was not made by UPnP
)

// maxAddAttempts limits the requests for one mapping.
const maxAddAttempts = 8

var errOtherService = errors.New("the router has connected through another WAN service")

// hasErrorCode reports whether err is a UPnP error with one of the codes.
func hasErrorCode(err error, codes ...int) bool {
	fault, ok := errors.AsType[*upnpError](err)
	return ok && slices.Contains(codes, fault.Code)
}

// connected reports whether the service's WAN link is up.
func (u *upnp) connected(ctx context.Context) bool {
	r, _ := u.call(ctx, "GetStatusInfo")
	return r.Status == "Connected" || r.Status == "Up"
}

func (u *upnp) add(ctx context.Context, p Port, preferred uint16) (lease, error) {
	delete(u.listed, p)
	external, seconds := preferred, int(requestedLifetime.Seconds())
	var err error
	for attempt := range maxAddAttempts {
		_, err = u.call(ctx, "AddPortMapping", append(mappingKey(p, external),
			"NewInternalPort", fmt.Sprint(p.Number), "NewInternalClient", u.self, "NewEnabled", "1",
			"NewPortMappingDescription", "mosaik", "NewLeaseDuration", fmt.Sprint(seconds))...)
		switch {
		case err == nil:
			return u.granted(ctx, p, external), nil
		case hasErrorCode(err, onlyPermanent):
			seconds = 0
		case hasErrorCode(err, conflictInMapping, conflictWithOther, actionFailed):
			external = alternativePort(u.self, p.Number, attempt)
		default:
			return lease{}, err
		}
	}
	return lease{}, err
}

// alternativePort returns an external port to try after a conflict. Each host has its own sequence, so any number of
// hosts find a free port in few attempts. The sequence is the same for TCP and UDP, and after a restart of the program,
// which then takes over its previous mapping.
func alternativePort(host string, internal uint16, attempt int) uint16 {
	const first, count = 20000, 12000 // below the ephemeral ports of the router
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %d", host, internal, attempt))
	return first + uint16(binary.BigEndian.Uint32(sum[:])%count)
}

// granted reads a new mapping back, because a router can silently shorten the lifetime.
func (u *upnp) granted(ctx context.Context, p Port, external uint16) lease {
	l := lease{external, requestedLifetime}
	r, ours := u.lookup(ctx, p, external)
	if !ours {
		return l
	}
	if u.listed == nil {
		u.listed = make(map[Port]uint16)
	}
	u.listed[p] = external
	if seconds, err := strconv.ParseUint(r.Lifetime, 10, 32); err == nil && seconds > 0 { // 0 is a permanent mapping
		l.lifetime = time.Duration(seconds) * time.Second
	}
	return l
}

// lookup returns the router's entry for an external port, and whether the entry forwards to p on this host.
func (u *upnp) lookup(ctx context.Context, p Port, external uint16) (r result, ours bool) {
	r, err := u.call(ctx, "GetSpecificPortMappingEntry", mappingKey(p, external)...)
	return r, err == nil && r.Client == u.self && r.Port == fmt.Sprint(p.Number)
}

func (u *upnp) check(ctx context.Context) (external netip.Addr, lost bool, err error) {
	r, err := u.call(ctx, "GetExternalIPAddress")
	if _, responded := errors.AsType[*upnpError](err); err != nil && !responded {
		return netip.Addr{}, false, err
	}
	if ip, err := netip.ParseAddr(r.External); err == nil && ip.Is4() {
		external = specified(ip)
	}
	connected := func(s *upnp) bool { return s.connected(ctx) }
	if !external.IsValid() && slices.ContainsFunc(u.siblings, connected) && !connected(u) {
		return netip.Addr{}, false, errOtherService
	}
	for p, port := range u.listed {
		if _, ours := u.lookup(ctx, p, port); !ours {
			return external, true, nil
		}
	}
	return external, false, nil
}

func (u *upnp) remove(ctx context.Context, p Port, external uint16) error {
	_, err := u.call(ctx, "DeletePortMapping", mappingKey(p, external)...)
	return err
}

// mappingKey returns the arguments that identify a mapping.
func mappingKey(p Port, external uint16) []string {
	return []string{"NewRemoteHost", "", "NewExternalPort", fmt.Sprint(external), "NewProtocol", p.protocol()}
}
