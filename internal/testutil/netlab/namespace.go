//go:build linux

package netlab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// Namespace is a network namespace from which tests build custom topologies. It starts with a loopback interface and no
// routes, and is not connected to the process's namespace. Its methods are safe for concurrent use.
type Namespace struct{ file *os.File }

// NewNamespace creates a namespace. The process must be [Private].
func NewNamespace() (*Namespace, error) {
	file, err := newNamespace()
	if err != nil {
		return nil, err
	}
	n := &Namespace{file}
	// Without duplicate address detection an IPv6 address is usable at once.
	if err := errors.Join(n.Sysctl("ipv6/conf/default/accept_dad", "0"), n.IP("link set lo up")); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// Inside calls do in the namespace. Any processes that it starts also run there.
func (n *Namespace) Inside(do func() error) error { return inside(n.file, do) }

// IP runs each command with the ip tool in the namespace, and stops at the first error.
func (n *Namespace) IP(commands ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	return n.Inside(func() error {
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("ip %q: %w: %s", commands, err, out)
		}
		return nil
	})
}

// Sysctl sets a kernel parameter of the namespace. name is a path below /proc/sys/net, such as ipv4/ip_forward.
func (n *Namespace) Sysctl(name, value string) error {
	return n.Inside(func() error { return os.WriteFile("/proc/sys/net/"+name, []byte(value), 0o644) })
}

// Connect creates an Ethernet link between a new interface of this namespace and a new interface of peer. Both are up.
func (n *Namespace) Connect(device string, peer *Namespace, peerDevice string) error {
	if err := n.IP("link add " + device + " up type veth peer name " + peerDevice + " netns " + pathOf(peer.file)); err != nil {
		return err
	}
	return peer.IP("link set " + peerDevice + " up")
}

// Close releases the namespace. The kernel removes it and its interfaces when the last process in it has exited.
func (n *Namespace) Close() { n.file.Close() }
