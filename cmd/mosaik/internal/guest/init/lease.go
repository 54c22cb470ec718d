//go:build linux && amd64

package main

import (
	"net"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
)

const (
	minLease     = time.Minute    // shorter leases are rounded up
	defaultLease = 24 * time.Hour // applies if the server specifies no duration
)

// lease is a DHCP lease and its renewal schedule. It is immutable.
type lease struct {
	// ack is the server's reply, with the address, the netmask, the routers and the name servers.
	ack *dhcpv4.DHCPv4
	// server is the address to which renewal requests are sent.
	server net.IP
	// start is the time at which the lease was requested. The durations below count from it.
	start time.Time
	// renewAfter (T1) is the age at which the client starts to ask its server for an extension.
	renewAfter time.Duration
	// rebindAfter (T2) is the age at which the client starts to ask all servers.
	rebindAfter time.Duration
	// duration is the age at which the lease expires.
	duration time.Duration
}

// newLease returns the lease that ack grants. It uses the defaults of RFC 2131 if T1 and T2 are missing or inconsistent.
func newLease(ack *dhcpv4.DHCPv4, start time.Time) *lease {
	l := &lease{
		ack:         ack,
		server:      ack.ServerIdentifier(),
		start:       start,
		renewAfter:  ack.IPAddressRenewalTime(0),
		rebindAfter: ack.IPAddressRebindingTime(0),
		duration:    max(ack.IPAddressLeaseTime(defaultLease), minLease),
	}
	if l.renewAfter <= 0 || l.renewAfter >= l.rebindAfter || l.rebindAfter >= l.duration {
		l.renewAfter, l.rebindAfter = l.duration/2, l.duration/8*7
	}
	return l
}

// nextAttempt returns the age of the lease at the next renewal request, given its current age. After T1 the client
// waits for half of the remaining time, but at least a minute (RFC 2131, section 4.4.5).
func (l *lease) nextAttempt(age time.Duration) time.Duration {
	halfway := func(limit time.Duration) time.Duration { return min(limit, age+max(time.Minute, (limit-age)/2)) }
	switch {
	case age < l.renewAfter:
		return l.renewAfter
	case age < l.rebindAfter:
		return halfway(l.rebindAfter)
	}
	return halfway(l.duration)
}
