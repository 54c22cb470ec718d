//go:build linux

package netlab

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync"
)

// Network is a set of hosts, each in a separate namespace. The process's namespace routes between them and injects
// faults. A nil Network stands for loopback and supports only Inside, Linked and Heal. All methods are safe for
// concurrent use.
type Network struct {
	hosts []*Namespace // the namespace of each host
	first int          // number of the first host's subnet; subnets are unique within the process

	mu      sync.Mutex
	blocked map[[2]int]bool // blocked (from, to) pairs
	down    map[int]bool    // unplugged hosts
	moves   []int           // number of address changes of each host
	shaper  *shaper         // nil until Slow is called

	routers map[int]*Namespace // the NAT router's namespace, for hosts that have one; see AddNAT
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
	w := &Network{first: first, blocked: make(map[[2]int]bool), down: make(map[int]bool), moves: make([]int, n), routers: make(map[int]*Namespace)}
	for i := range n {
		if err := w.connect(i); err != nil {
			w.Close()
			return nil, err
		}
	}
	return w, nil
}

// connect creates the namespace and link of host i.
func (n *Network) connect(i int) error {
	ns, err := newNamespace()
	if err != nil {
		return err
	}
	n.hosts = append(n.hosts, ns)
	wire := n.device(i)
	err = ip(
		"link add "+wire+" type veth peer name eth0 netns "+ns.path(),
		"addr add "+n.subnet(i)+".1/24 dev "+wire,
		"link set "+wire+" up",
	)
	if err != nil {
		return err
	}
	return ns.IP("link set lo up", "addr add "+n.Addr(i)+"/24 dev eth0", "link set eth0 up", "route add default via "+n.subnet(i)+".1")
}

func (n *Network) device(i int) string { return "node" + strconv.Itoa(n.first+i) }
func (n *Network) subnet(i int) string {
	return fmt.Sprintf("10.%d.%d", (n.first+i)>>8&0xff, (n.first+i)&0xff)
}

// Addr returns the current address of host i.
func (n *Network) Addr(i int) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.addrLocked(i)
}

func (n *Network) addrLocked(i int) string { return n.subnet(i) + "." + strconv.Itoa(2+n.moves[i]%250) }

// Move gives host i a new address.
func (n *Network) Move(i int) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	old := n.addrLocked(i)
	n.moves[i]++
	edge := n.hosts[i]
	if r := n.routers[i]; r != nil {
		edge = r
	}
	return edge.IP("addr del "+old+"/24 dev eth0", "addr add "+n.addrLocked(i)+"/24 dev eth0", "route replace default via "+n.subnet(i)+".1")
}

// Linked reports whether packets from one host reach another.
func (n *Network) Linked(from, to int) bool {
	if n == nil {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.blocked[[2]int{from, to}] && !n.down[from] && !n.down[to]
}

// Inside calls do in the namespace of host i. Any processes that it starts also run there.
func (n *Network) Inside(i int, do func() error) error {
	if n == nil {
		return do()
	}
	return n.hosts[i].Inside(do)
}

// ip runs each command with the ip tool, and stops at the first error.
func ip(commands ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q: %w: %s", commands, err, out)
	}
	return nil
}

// Block silently drops all packets from one host to another until Heal is called.
func (n *Network) Block(from, to int) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.blocked[[2]int{from, to}] {
		return nil
	}
	n.blocked[[2]int{from, to}] = true
	return ip(n.rule("add", from, to))
}

func (n *Network) rule(verb string, from, to int) string {
	return fmt.Sprintf("rule %s prio 1000 from %s.0/24 to %s.0/24 blackhole", verb, n.subnet(from), n.subnet(to))
}

// Unplug disconnects host i until Heal is called. It takes down the far end of the link, so the host's interface stays
// configured.
func (n *Network) Unplug(i int) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down[i] = true
	return ip("link set " + n.device(i) + " down")
}

// Heal undoes all calls of Block, Unplug and Slow.
func (n *Network) Heal() error {
	if n == nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for r := range n.blocked {
		if err := ip(n.rule("del", r[0], r[1])); err != nil {
			return err
		}
	}
	clear(n.blocked)
	for i := range n.down {
		if err := ip("link set " + n.device(i) + " up"); err != nil {
			return err
		}
	}
	clear(n.down)
	return n.shaper.clear()
}

// Close removes the links. All processes in the namespaces must have exited.
func (n *Network) Close() {
	n.Heal()
	n.shaper.close()
	for i, ns := range n.hosts {
		ip("link del " + n.device(i))
		ns.Close()
	}
	for _, ns := range n.routers {
		ns.Close()
	}
}
