//go:build linux && amd64

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/dhcpv4/nclient4"
	"github.com/insomniacslk/dhcp/dhcpv4/server4"
)

const (
	// bootAttempts is the number of attempts to acquire a lease before the program is started without an address.
	bootAttempts = 4

	// The timeout of an exchange starts at minTimeout and doubles with each failed attempt, up to maxTimeout.
	minTimeout = 2 * time.Second
	maxTimeout = 64 * time.Second
)

var errLeaseRejected = errors.New("the DHCP server rejected the renewal of the lease")

// dhcpClient maintains the DHCP lease of one network interface. Package nclient4 performs the exchanges; dhcpClient
// schedules them and configures the interface.
type dhcpClient struct{ net.Interface }

// maintain renews the lease l, and acquires a new lease if l is nil, expires or is rejected. It never returns.
func (c dhcpClient) maintain(l *lease) {
	for {
		var err error
		if l == nil {
			l, err = c.acquire(math.MaxInt)
		} else if l, err = c.renew(l); err != nil {
			logf("%v", errors.Join(err, removeAddress(c.Name)))
			continue
		}
		if err == nil {
			err = l.apply(c.Name)
		}
		if err != nil {
			logf("%v", err)
			time.Sleep(maxTimeout)
		}
	}
}

// acquire obtains a lease from any server, with exponential backoff between the attempts.
func (c dhcpClient) acquire(attempts int) (*lease, error) {
	for timeout := minTimeout; ; timeout = min(2*timeout, maxTimeout) {
		start := time.Now()
		l, err := c.discover(timeout)
		if err == nil {
			return l, nil
		}
		attempts--
		if attempts <= 0 {
			return nil, fmt.Errorf("acquire a DHCP lease for %s: %w", c.Name, err)
		}
		// An attempt fails immediately while the interface is not ready.
		time.Sleep(timeout + rand.N(time.Second) - time.Since(start))
	}
}

// discover makes one attempt to acquire a lease. The timeout applies to each of its two exchanges.
func (c dhcpClient) discover(timeout time.Duration) (*lease, error) {
	client, err := c.open(timeout)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*timeout)
	defer cancel()
	start := time.Now()
	// The interface has no address yet, so the server must broadcast its replies.
	granted, err := client.Request(ctx, dhcpv4.WithBroadcast(true))
	if err != nil {
		return nil, err
	}
	return newLease(granted.ACK, start), nil
}

// renew waits until l is due for renewal and returns the extended lease. It retries until a server rejects the request
// or the lease expires; in both cases the address must not be used any longer.
func (c dhcpClient) renew(l *lease) (*lease, error) {
	for {
		age := l.nextAttempt(time.Since(l.start))
		time.Sleep(age - time.Since(l.start))
		server := l.server
		switch {
		case age >= l.duration:
			return nil, fmt.Errorf("the DHCP lease of %s expired", l.ack.YourIPAddr)
		case age >= l.rebindAfter:
			server = net.IPv4bcast
		}
		extended, err := c.extend(l, server)
		if err == nil || errors.Is(err, errLeaseRejected) {
			return extended, err
		}
		logf("renew the DHCP lease: %v", err)
	}
}

// extend sends one renewal request to a server, or to the broadcast address. It does not use [nclient4.Client.Renew],
// which accepts replies only from the original server and therefore cannot rebind.
func (c dhcpClient) extend(l *lease, server net.IP) (*lease, error) {
	id, err := dhcpv4.GenerateTransactionID()
	if err != nil {
		return nil, err
	}
	request, err := dhcpv4.NewRenewFromAck(l.ack, dhcpv4.WithTransactionID(id))
	if err != nil {
		return nil, err
	}
	client, err := c.open(minTimeout)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), minTimeout)
	defer cancel()
	start := time.Now()
	reply, err := client.SendAndRead(ctx, &net.UDPAddr{IP: server, Port: dhcpv4.ServerPort}, request,
		nclient4.IsMessageType(dhcpv4.MessageTypeAck, dhcpv4.MessageTypeNak))
	if err != nil {
		return nil, err
	}
	if reply.MessageType() == dhcpv4.MessageTypeNak {
		return nil, errLeaseRejected
	}
	extended := newLease(reply, start)
	if extended.server == nil {
		extended.server = l.server
	}
	return extended, nil
}

// open returns a client that sends each request once. The client restarts its timeout after each reply that it ignores,
// so callers also set a deadline.
//
// It uses a UDP socket, because the default packet socket of nclient4 cannot send unicast renewals.
func (c dhcpClient) open(timeout time.Duration) (*nclient4.Client, error) {
	conn, err := server4.NewIPv4UDPConn(c.Name, &net.UDPAddr{Port: dhcpv4.ClientPort})
	if err != nil {
		return nil, err
	}
	client, err := nclient4.NewWithConn(conn, c.HardwareAddr, nclient4.WithTimeout(timeout), nclient4.WithRetry(1))
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return client, nil
}
