//go:build linux

package netlab

import (
	"fmt"
	"os"
	"strconv"
)

// Switch is a set of hosts on one Ethernet segment. Each host is a namespace with an interface eth0, and receives the
// multicast packets of all others. Initially, hosts have only link-local IPv6 addresses.
type Switch struct {
	hub   *os.File   // namespace of the bridge
	hosts []*os.File // namespace of each host
}

// NewSwitch connects n hosts. The process must be [Private], and the kernel must support bridges.
func NewSwitch(n int) (*Switch, error) {
	s := new(Switch)
	err := s.connect(n)
	if err != nil {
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
	if err := s.ipIn(s.hub, "link add hub type bridge mcast_snooping 0", "link set hub up"); err != nil {
		return err
	}
	for i := range n {
		host, err := newNamespace()
		if err != nil {
			return err
		}
		s.hosts = append(s.hosts, host)
		err = inside(host, func() error {
			// Without duplicate address detection an IPv6 address is usable at once.
			return os.WriteFile("/proc/sys/net/ipv6/conf/default/accept_dad", []byte("0"), 0o644)
		})
		if err != nil {
			return err
		}
		if err := s.ipIn(host, "link set lo up"); err != nil {
			return err
		}
		if err := s.addPort("port"+strconv.Itoa(i), host, "eth0"); err != nil {
			return err
		}
	}
	return nil
}

// addPort creates an interface on a host and connects it to a new port of the switch.
func (s *Switch) addPort(port string, host *os.File, name string) error {
	err := s.ipIn(s.hub,
		"link add "+port+" type veth peer name "+name+" netns "+pathOf(host),
		"link set "+port+" master hub",
		"link set "+port+" up",
	)
	if err != nil {
		return err
	}
	return s.ipIn(host, "link set "+name+" up")
}

// Join connects host i of another switch to this switch as well, through a second interface, eth1.
func (s *Switch) Join(other *Switch, i int) error {
	return s.addPort("guest"+strconv.Itoa(i), other.hosts[i], "eth1")
}

func (s *Switch) ipIn(ns *os.File, commands ...string) error {
	return inside(ns, func() error { return ip(commands...) })
}

// Inside calls do in the namespace of host i. Any processes that it starts also run there.
func (s *Switch) Inside(i int, do func() error) error { return inside(s.hosts[i], do) }

// IP runs each command with the ip tool on host i.
func (s *Switch) IP(i int, commands ...string) error {
	if err := s.ipIn(s.hosts[i], commands...); err != nil {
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
	return s.ipIn(s.hub, "link set port"+strconv.Itoa(i)+state)
}

// Close removes the network. All processes in the namespaces must have exited.
func (s *Switch) Close() {
	for _, ns := range append(s.hosts, s.hub) {
		if ns != nil {
			ns.Close()
		}
	}
}
