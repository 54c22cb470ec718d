//go:build linux

package netlab

import (
	"fmt"
	"os"
	"strconv"
)

// Switch is hosts on one Ethernet, each in a namespace of its own, with the interface eth0. What one of them sends to all,
// all others hear. At first they have no addresses but the link-local ones of IPv6.
type Switch struct {
	hub   *os.File   // namespace of the bridge between the hosts
	hosts []*os.File // namespaces
}

// NewSwitch connects n hosts. It needs a process that is [Private], and a kernel with bridges.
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
	// Snooping would hold groups back whose members have not been heard of yet.
	if err := s.at(s.hub, "link add hub type bridge mcast_snooping 0", "link set hub up"); err != nil {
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
		if err := s.at(host, "link set lo up"); err != nil {
			return err
		}
		if err := s.wire("port"+strconv.Itoa(i), host, "eth0"); err != nil {
			return err
		}
	}
	return nil
}

// wire connects an interface of a host, which it makes, with a port of the switch.
func (s *Switch) wire(port string, host *os.File, name string) error {
	err := s.at(s.hub,
		"link add "+port+" type veth peer name "+name+" netns "+pathOf(host),
		"link set "+port+" master hub",
		"link set "+port+" up",
	)
	if err != nil {
		return err
	}
	return s.at(host, "link set "+name+" up")
}

// Join connects a host of another switch with this one, too, through its second interface, eth1.
func (s *Switch) Join(other *Switch, i int) error {
	return s.wire("guest"+strconv.Itoa(i), other.hosts[i], "eth1")
}

func (s *Switch) at(ns *os.File, commands ...string) error {
	return inside(ns, func() error { return ip(commands...) })
}

// Inside calls do in the namespace of a host; processes that it starts are in there too.
func (s *Switch) Inside(i int, do func() error) error { return inside(s.hosts[i], do) }

// IP runs the command ip on a host, once for each text.
func (s *Switch) IP(i int, commands ...string) error {
	if err := s.at(s.hosts[i], commands...); err != nil {
		return fmt.Errorf("host %d: %w", i, err)
	}
	return nil
}

// Plug connects the wire of a host, or disconnects it at the switch, which the host notices.
func (s *Switch) Plug(i int, in bool) error {
	state := " down"
	if in {
		state = " up"
	}
	return s.at(s.hub, "link set port"+strconv.Itoa(i)+state)
}

// Close removes the network. Processes in the namespaces must have ended.
func (s *Switch) Close() {
	for _, ns := range append(s.hosts, s.hub) {
		if ns != nil {
			ns.Close()
		}
	}
}
