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

// shaper is a TUN device through which the kernel routes the packets of hosts with slow links. It reads each packet and
// writes it back after the delay that the link's latency and bandwidth imply.
type relay struct {
	w     *Network
	dev   *os.File
	table string // routing table whose only route leads to the device
	ended chan struct{}

	mu    sync.Mutex // guards all following fields
	links map[int]*link
}

// link is the state of one host's slow link.
type link struct {
	rate  float64       // bytes per second, in each direction
	delay time.Duration // one-way latency
	free  [2]time.Time  // when the outbound and inbound queues will be empty
}

// maxQueueDelay is how long a packet may wait for a slow link. Packets that would wait longer are dropped.
const queueFor = 300 * time.Millisecond

// ErrNoTun reports that the host lacks the TUN and TAP devices that slow links need.
var ErrNoTun = errors.New("slow links are not supported: /dev/net/tun is unavailable")

// Slow limits the bandwidth of host i and adds latency until Heal is called. It returns ErrNoTun if that is not
// supported.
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
	for _, of := range []string{"all", name} { // the device's packets would fail reverse path filtering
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

// route adds or deletes the rules that route a host's packets through the device.
func (r *relay) route(verb string, i int) error {
	rule := "rule " + verb + " prio 1002 %s " + r.w.subnet(i) + ".0/24 lookup " + r.table
	return ip(fmt.Sprintf(rule, "from"), fmt.Sprintf(rule, "to"))
}

// clear removes all limits.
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

// packet is a delayed packet and its delivery time.
type packet struct {
	until time.Time
	bytes []byte
}

func (r *relay) run() {
	defer close(r.ended)
	var under []packet // sorted by delivery time
	buf := make([]byte, 1<<16)
	for {
		for len(under) > 0 && !under[0].until.After(time.Now()) {
			r.dev.Write(under[0].bytes) // a failed write is a lost packet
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
				return -1 // insert after packets with the same time
			})
			under = slices.Insert(under, at, packet{until, slices.Clone(buf[:n])})
		}
	}
}

// arrival returns the delivery time of a packet that is sent now, or false if the packet is dropped.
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
