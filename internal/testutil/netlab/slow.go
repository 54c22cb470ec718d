//go:build linux

package netlab

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// relay is a network device through which the kernel routes the packets of nodes with slow links. What it reads from
// the device it writes back later, as a long and narrow wire would deliver it.
type relay struct {
	w     *Network
	dev   *os.File
	table string // of routes, which has one: to the device
	ended chan struct{}

	mu    sync.Mutex // guards all following fields
	links map[int]*link
}

// link is the slow link of a node.
type link struct {
	rate  float64       // bytes per second, in each direction
	delay time.Duration // likewise
	free  [2]time.Time  // when all that waits for it has been sent: by the node, to the node
}

// queueFor is how long a packet may wait for a slow link before it is dropped.
const queueFor = 300 * time.Millisecond

// ErrNoTun reports that this machine cannot slow links down.
var ErrNoTun = errors.New("there can be no slow links: /dev/net/tun cannot be used")

// Slow limits the link of a node until Mend. It fails with ErrNoTun where that cannot be.
func (w *Network) Slow(i int, bitsPerSecond float64, delay time.Duration) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.relay == nil {
		r, err := newRelay(w)
		if err != nil {
			return err
		}
		w.relay = r
	}
	return w.relay.slow(i, &link{rate: bitsPerSecond / 8, delay: delay})
}

func newRelay(w *Network) (*relay, error) {
	name := "slow" + strconv.Itoa(w.first)
	dev, err := openTun(name, unix.IFF_TUN)
	if err != nil {
		return nil, err
	}
	r := &relay{
		w: w, dev: dev, table: strconv.Itoa(1000 + w.first),
		ended: make(chan struct{}), links: make(map[int]*link),
	}
	go r.run()
	for _, of := range []string{"all", name} { // its packets come from where no route leads back to it
		err = errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/conf/"+of+"/rp_filter", []byte("0"), 0o644))
	}
	err = errors.Join(err, ip(
		"link set "+name+" up",
		"route add default dev "+name+" table "+r.table,
		"rule add prio 1001 iif "+name+" lookup main",
	))
	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *relay) slow(i int, l *link) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.links[i] == nil {
		if err := r.route("add", i); err != nil {
			return err
		}
	}
	r.links[i] = l
	return nil
}

// route begins or ends to lead the packets of a node through the device.
func (r *relay) route(verb string, i int) error {
	rule := "rule " + verb + " prio 1002 %s " + r.w.subnet(i) + ".0/24 lookup " + r.table
	return ip(fmt.Sprintf(rule, "from"), fmt.Sprintf(rule, "to"))
}

// clear makes all links fast again.
func (r *relay) clear() error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var err error
	for i := range r.links {
		err = errors.Join(err, r.route("del", i))
	}
	clear(r.links)
	return err
}

func (r *relay) close() {
	if r != nil {
		r.dev.Close()
		<-r.ended
	}
}

// packet is one that is on its way until a moment.
type packet struct {
	until time.Time
	bytes []byte
}

func (r *relay) run() {
	defer close(r.ended)
	var under []packet // way, the first to arrive first
	buf := make([]byte, 1<<16)
	for {
		for len(under) > 0 && !under[0].until.After(time.Now()) {
			r.dev.Write(under[0].bytes) // a packet may get lost
			under = under[1:]
		}
		var next time.Time
		if len(under) > 0 {
			next = under[0].until
		}
		r.dev.SetReadDeadline(next)
		n, err := r.dev.Read(buf)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			continue
		} else if err != nil {
			return
		}
		if until, ok := r.arrival(buf[:n], time.Now()); ok {
			at, _ := slices.BinarySearchFunc(under, until, func(p packet, t time.Time) int {
				if p.until.After(t) {
					return 1
				}
				return -1 // behind those of the same moment
			})
			under = slices.Insert(under, at, packet{until, slices.Clone(buf[:n])})
		}
	}
}

// arrival returns when a packet that is sent now is at its end, or false if it is dropped.
func (r *relay) arrival(p []byte, now time.Time) (time.Time, bool) {
	if len(p) < 20 || p[0]>>4 != 4 {
		return now, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for direction, address := range [2][]byte{p[12:], p[16:]} {
		l := r.links[int(binary.BigEndian.Uint16(address[1:]))-r.w.first]
		if l == nil {
			continue
		}
		if l.free[direction].Before(now) {
			l.free[direction] = now
		}
		if l.free[direction].Sub(now) > queueFor {
			return now, false
		}
		l.free[direction] = l.free[direction].Add(time.Duration(float64(len(p)) / l.rate * float64(time.Second)))
		now = l.free[direction].Add(l.delay)
	}
	return now, true
}
