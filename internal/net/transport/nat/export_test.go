package nat

import (
	"net/netip"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat/portmap"
)

// This file gives the tests with real hosts access to the manager's state. They are in package nat_test, because package p2p
// imports this package.

var NewTestMapping = testMapping

func (m *Manager) CandidatePorts() []Port       { return m.candidatePorts() }
func (m *Manager) RelayAddrs() ([]string, bool) { return m.relayAddrs() }

func (m *Manager) UpdateMapping(mapping portmap.Mapping) { m.updateMapping(m.ctx, mapping, nil) }

func (m *Manager) StartMapping(maintain mapFunc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.startMappingLocked(maintain)
}

// SetReachableAt replaces all observations with successful dial-backs to ip. They fill the table, so that the manager does not
// query real peers.
func (m *Manager) SetReachableAt(ip string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.observed)
	o := &observation{ip: netip.MustParseAddr(ip), local: true, tested: true, open: []Port{{false, 4001}}, at: time.Now()}
	for i := range maxObservations {
		m.observed.add(id.PeerID{byte(i + 1)}, o)
	}
	m.Wake()
}

// SetDialBackResults changes the result of every existing observation.
func (m *Manager) SetDialBackResults(succeeded bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for p, old := range m.observed {
		o := &observation{ip: old.ip, local: true, tested: true, at: time.Now()}
		if succeeded {
			o.open = []Port{{false, 4001}}
		}
		m.observed[p] = o
	}
	m.Wake()
}

// FakeDialBackServer returns a handler that calls onRequest and then reports all requested ports as open.
func FakeDialBackServer(onRequest func(ports []Port)) func(transport.Stream) {
	return func(s transport.Stream) {
		defer s.Close()
		var req dialBackRequest
		if link.Receive(s, maxDialBackFrame, &req) != nil {
			return
		}
		onRequest(req.ports)
		link.Send(s, &observedEndpoint{addr: netip.MustParseAddrPort("127.0.0.1:1")}, &dialBackResult{req.ports})
	}
}

// FailingDialBackServer returns a handler that reports no open port. If interrupted is set, it sends no result at all.
func FailingDialBackServer(interrupted bool) func(transport.Stream) {
	return func(s transport.Stream) {
		defer s.Close()
		link.Receive(s, maxDialBackFrame, new(dialBackRequest))
		link.Send(s, &observedEndpoint{addr: netip.MustParseAddrPort("127.0.0.1:1")})
		if !interrupted {
			link.Send(s, new(dialBackResult))
		}
	}
}
