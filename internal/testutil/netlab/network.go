//go:build linux

package netlab

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Network is a set of hosts, each in a separate namespace. The process's namespace routes between them and injects
// faults. A nil Network stands for loopback and supports only Inside, Linked and Heal. All methods are safe for
// concurrent use.
type Network struct {
	hosts []*os.File // the namespace of each host
	first int        // number of the first host's subnet; subnets are unique within the process

	mu      sync.Mutex
	blocked map[[2]int]bool // blocked (from, to) pairs
	down    map[int]bool    // unplugged hosts
	moves   []int           // number of address changes of each host
	shaper  *shaper         // nil until Slow is called

	routers map[int]*os.File // the NAT router's namespace, for hosts that have one; see AddNAT
}

var subnets struct {
	sync.Mutex
	next int
}

// New creates a network of n hosts. The process must be [Private].
func New(n int) (*Network, error) {
	subnets.Lock()
	first := subnets.next + 1
	subnets.next += n
	subnets.Unlock()
	w := &Network{first: first, blocked: make(map[[2]int]bool), down: make(map[int]bool), moves: make([]int, n)}
	for i := range n {
		if err := w.connect(i); err != nil {
			w.Close()
			return nil, err
		}
	}
	return w, nil
}

// connect creates the namespace and link of host i.
func (w *Network) connect(i int) error {
	ns, err := newNamespace()
	if err != nil {
		return err
	}
	w.hosts = append(w.hosts, ns)
	wire := w.device(i)
	err = ip(
		"link add "+wire+" type veth peer name eth0 netns "+pathOf(ns),
		"addr add "+w.subnet(i)+".1/24 dev "+wire,
		"link set "+wire+" up",
	)
	if err != nil {
		return err
	}
	return w.Inside(i, func() error {
		return ip("link set lo up", "addr add "+w.Addr(i)+"/24 dev eth0", "link set eth0 up", "route add default via "+w.subnet(i)+".1")
	})
}

func (w *Network) device(i int) string { return "node" + strconv.Itoa(w.first+i) }
func (w *Network) subnet(i int) string {
	return fmt.Sprintf("10.%d.%d", (w.first+i)>>8&0xff, (w.first+i)&0xff)
}

// Addr returns the current address of host i.
func (w *Network) Addr(i int) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.addrLocked(i)
}

func (w *Network) addrLocked(i int) string { return w.subnet(i) + "." + strconv.Itoa(2+w.moves[i]%250) }

// Move gives host i a new address.
func (w *Network) Move(i int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	old := w.addrLocked(i)
	w.moves[i]++
	edge := w.hosts[i]
	if r := w.routers[i]; r != nil {
		edge = r
	}
	return inside(edge, func() error {
		return ip("addr del "+old+"/24 dev eth0", "addr add "+w.addrLocked(i)+"/24 dev eth0", "route replace default via "+w.subnet(i)+".1")
	})
}

// Linked reports whether packets from one host reach another.
func (w *Network) Linked(from, to int) bool {
	if w == nil {
		return true
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.blocked[[2]int{from, to}] && !w.down[from] && !w.down[to]
}

// newNamespace creates a network namespace, which exists until the file is closed.
func newNamespace() (*os.File, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer home.Close()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return nil, fmt.Errorf("create a network namespace: %w", err)
	}
	ns, err := os.Open("/proc/thread-self/ns/net")
	if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); back != nil {
		panic(back) // the thread must not run other goroutines in the wrong namespace
	}
	return ns, err
}

// pathOf returns a path by which the ip tool can open a network namespace.
func pathOf(ns *os.File) string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), ns.Fd()) }

// Inside calls do in the namespace of host i. Any processes that it starts also run there.
func (w *Network) Inside(i int, do func() error) error {
	if w == nil {
		return do()
	}
	return inside(w.hosts[i], do)
}

// inside calls do in a network namespace.
func inside(ns *os.File, do func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer home.Close()
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter a network namespace: %w", err)
	}
	defer func() {
		if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(err)
		}
	}()
	return do()
}

// ip runs each command with the ip tool, and stops at the first error.
func ip(commands ...string) error {
	for _, c := range commands {
		if out, err := exec.Command("ip", strings.Fields(c)...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w: %s", c, err, out)
		}
	}
	return nil
}

// Block silently drops all packets from one host to another until Heal is called.
func (w *Network) Block(from, to int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.blocked[[2]int{from, to}] {
		return nil
	}
	w.blocked[[2]int{from, to}] = true
	return ip(w.rule("add", from, to))
}

func (w *Network) rule(verb string, from, to int) string {
	return fmt.Sprintf("rule %s prio 1000 from %s.0/24 to %s.0/24 blackhole", verb, w.subnet(from), w.subnet(to))
}

// Unplug disconnects host i until Heal is called. It takes down the far end of the link, so the host's interface stays
// configured.
func (w *Network) Unplug(i int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down[i] = true
	return ip("link set " + w.device(i) + " down")
}

// Heal undoes all calls of Block, Unplug and Slow.
func (w *Network) Heal() error {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for r := range w.blocked {
		if err := ip(w.rule("del", r[0], r[1])); err != nil {
			return err
		}
	}
	clear(w.blocked)
	for i := range w.down {
		if err := ip("link set " + w.device(i) + " up"); err != nil {
			return err
		}
	}
	clear(w.down)
	return w.shaper.clear()
}

// Close removes the links. All processes in the namespaces must have exited.
func (w *Network) Close() {
	w.Heal()
	w.shaper.close()
	for i, ns := range w.hosts {
		ip("link del " + w.device(i))
		ns.Close()
	}
	for _, ns := range w.routers {
		ns.Close()
	}
}
