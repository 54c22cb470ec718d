//go:build linux

package netlab

import (
	"fmt"
	"strconv"
)

// Switch is a set of hosts on one Ethernet segment. Each host is a namespace with an interface eth0, and receives the
// multicast packets of all others. Initially, hosts have only link-local IPv6 addresses.
type Switch struct {
	hub   *Namespace   // namespace of the bridge
	hosts []*Namespace // namespace of each host
}

// NewSwitch connects n hosts. The process must be [Private], and the kernel must support bridges.
func NewSwitch(n int) (*Switch, error) {
	s := new(Switch)
	if err := s.connect(n); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Switch) connect(n int) (err error) {
	if s.hub, err = newNamespace(); err != nil {
		return err
	}
	// Multicast snooping would drop packets for groups whose members the bridge has not seen yet.
	if err := s.hub.IP("link add hub type bridge mcast_snooping 0", "link set hub up"); err != nil {
		return err
	}
	for i := range n {
		host, err := NewNamespace()
		if err != nil {
			return err
		}
		s.hosts = append(s.hosts, host)
		if err := s.addPort("port"+strconv.Itoa(i), host, "eth0"); err != nil {
			return err
		}
	}
	return nil
}

// addPort creates an interface on a host and connects it to a new port of the switch.
func (s *Switch) addPort(port string, host *Namespace, name string) error {
	if err := s.hub.Connect(port, host, name); err != nil {
		return err
	}
	return s.hub.IP("link set " + port + " master hub")
}

// Join connects host i of another switch to this switch as well, through a second interface, eth1.
func (s *Switch) Join(other *Switch, i int) error {
	return s.addPort("guest"+strconv.Itoa(i), other.hosts[i], "eth1")
}

// Inside calls do in the namespace of host i. Any processes that it starts also run there.
func (s *Switch) Inside(i int, do func() error) error { return s.hosts[i].Inside(do) }

// IP runs each command with the ip tool on host i.
func (s *Switch) IP(i int, commands ...string) error {
	if err := s.hosts[i].IP(commands...); err != nil {
		return fmt.Errorf("host %d: %w", i, err)
	}
	return nil
}

// Plug connects or disconnects the cable of host i. The host sees the carrier change.
func (s *Switch) Plug(i int, in bool) error {
	state := " down"
	if in {
		state = " up"
	}
	return s.hub.IP("link set port" + strconv.Itoa(i) + state)
}

// Close removes the network. All processes in the namespaces must have exited.
func (s *Switch) Close() {
	for _, ns := range append(s.hosts, s.hub) {
		if ns != nil {
			ns.Close()
		}
	}
}
