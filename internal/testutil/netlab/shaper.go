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
type shaper struct {
	w     *Network
	dev   *os.File
	table string // routing table whose only route leads to the device
	done  chan struct{}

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
const maxQueueDelay = 300 * time.Millisecond

// ErrNoTun reports that the host lacks the TUN and TAP devices that slow links need.
var ErrNoTun = errors.New("slow links are not supported: /dev/net/tun is unavailable")

// Slow limits the bandwidth of host i and adds latency until Heal is called. It returns ErrNoTun if that is not
// supported.
func (n *Network) Slow(i int, bitsPerSecond float64, delay time.Duration) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.shaper == nil {
		s, err := newShaper(n)
		if err != nil {
			return err
		}
		n.shaper = s
	}
	return n.shaper.slow(i, &link{rate: bitsPerSecond / 8, delay: delay})
}

func newShaper(w *Network) (*shaper, error) {
	name := "slow" + strconv.Itoa(w.first)
	dev, err := openTun(name, unix.IFF_TUN)
	if err != nil {
		return nil, err
	}
	s := &shaper{
		w: w, dev: dev, table: strconv.Itoa(1000 + w.first),
		done: make(chan struct{}), links: make(map[int]*link),
	}
	go s.run()
	for _, of := range []string{"all", name} { // the device's packets would fail reverse path filtering
		err = errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/conf/"+of+"/rp_filter", []byte("0"), 0o644))
	}
	err = errors.Join(err, ip(
		"link set "+name+" up",
		"route add default dev "+name+" table "+s.table,
		"rule add prio 1001 iif "+name+" lookup main",
	))
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *shaper) slow(i int, l *link) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.links[i] == nil {
		if err := s.route("add", i); err != nil {
			return err
		}
	}
	s.links[i] = l
	return nil
}

// route adds or deletes the rules that route a host's packets through the device.
func (s *shaper) route(verb string, i int) error {
	rule := "rule " + verb + " prio 1002 %s " + s.w.subnet(i) + ".0/24 lookup " + s.table
	return ip(fmt.Sprintf(rule, "from"), fmt.Sprintf(rule, "to"))
}

// clear removes all limits.
func (s *shaper) clear() error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	for i := range s.links {
		err = errors.Join(err, s.route("del", i))
	}
	clear(s.links)
	return err
}

func (s *shaper) close() {
	if s != nil {
		s.dev.Close()
		<-s.done
	}
}

// packet is a delayed packet and its delivery time.
type packet struct {
	deliverAt time.Time
	bytes     []byte
}

func (s *shaper) run() {
	defer close(s.done)
	var inFlight []packet // sorted by delivery time
	buf := make([]byte, 1<<16)
	for {
		for len(inFlight) > 0 && !inFlight[0].deliverAt.After(time.Now()) {
			s.dev.Write(inFlight[0].bytes) // a failed write is a lost packet
			inFlight = inFlight[1:]
		}
		var next time.Time
		if len(inFlight) > 0 {
			next = inFlight[0].deliverAt
		}
		s.dev.SetReadDeadline(next)
		n, err := s.dev.Read(buf)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			continue
		} else if err != nil {
			return
		}
		if deliverAt, ok := s.arrival(buf[:n], time.Now()); ok {
			at, _ := slices.BinarySearchFunc(inFlight, deliverAt, func(p packet, t time.Time) int {
				if p.deliverAt.After(t) {
					return 1
				}
				return -1 // insert after packets with the same time
			})
			inFlight = slices.Insert(inFlight, at, packet{deliverAt, slices.Clone(buf[:n])})
		}
	}
}

// arrival returns the delivery time of a packet that is sent now, or false if the packet is dropped.
func (s *shaper) arrival(p []byte, now time.Time) (time.Time, bool) {
	if len(p) < 20 || p[0]>>4 != 4 {
		return now, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for direction, address := range [2][]byte{p[12:], p[16:]} {
		l := s.links[int(binary.BigEndian.Uint16(address[1:]))-s.w.first]
		if l == nil {
			continue
		}
		if l.free[direction].Before(now) {
			l.free[direction] = now
		}
		if l.free[direction].Sub(now) > maxQueueDelay {
			return now, false
		}
		l.free[direction] = l.free[direction].Add(time.Duration(float64(len(p)) / l.rate * float64(time.Second)))
		now = l.free[direction].Add(l.delay)
	}
	return now, true
}
