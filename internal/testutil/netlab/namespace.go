//go:build linux

package netlab

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Namespace is a network namespace from which tests build custom topologies. It starts with a loopback interface and no
// routes, and is not connected to the process's namespace. Its methods are safe for concurrent use.
type Namespace struct{ file *os.File }

// NewNamespace creates a namespace. The process must be [Private].
func NewNamespace() (*Namespace, error) {
	n, err := newNamespace()
	if err != nil {
		return nil, err
	}
	// Without duplicate address detection an IPv6 address is usable at once.
	if err := errors.Join(n.Sysctl("ipv6/conf/default/accept_dad", "0"), n.IP("link set lo up")); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// newNamespace creates a namespace with the kernel's defaults.
func newNamespace() (*Namespace, error) {
	n := new(Namespace)
	return n, onThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create a network namespace: %w", err)
		}
		n.file, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
}

// onThread calls do on a locked thread, and then returns the thread to its original network namespace.
func onThread(do func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer home.Close()
	defer func() {
		if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(err) // the thread must not run other goroutines in the wrong namespace
		}
	}()
	return do()
}

// path returns a path by which the ip tool can open the namespace.
func (n *Namespace) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), n.file.Fd()) }

// Inside calls do in the namespace. Any processes that it starts also run there.
func (n *Namespace) Inside(do func() error) error {
	return onThread(func() error {
		if err := unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter a network namespace: %w", err)
		}
		return do()
	})
}

// IP runs each command with the ip tool in the namespace, and stops at the first error.
func (n *Namespace) IP(commands ...string) error {
	return n.Inside(func() error { return ip(commands...) })
}

// Sysctl sets a kernel parameter of the namespace. name is a path below /proc/sys/net, such as ipv4/ip_forward.
func (n *Namespace) Sysctl(name, value string) error {
	return n.Inside(func() error { return os.WriteFile("/proc/sys/net/"+name, []byte(value), 0o644) })
}

// Connect creates an Ethernet link between a new interface of this namespace and a new interface of peer. Both are up.
func (n *Namespace) Connect(device string, peer *Namespace, peerDevice string) error {
	if err := n.IP("link add " + device + " up type veth peer name " + peerDevice + " netns " + peer.path()); err != nil {
		return err
	}
	return peer.IP("link set " + peerDevice + " up")
}

// Close releases the namespace. The kernel removes it and its interfaces when the last process in it has exited.
func (n *Namespace) Close() { n.file.Close() }
