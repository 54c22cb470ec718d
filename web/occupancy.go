package web

import (
	"sync"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/node"
)

// requestClass is a class of requests with its own limit, so that requests that wait cannot displace those that they wait for.
type requestClass int

const (
	classOrdinary requestClass = iota
	classFunctionCall
	classLongPoll
	classSubscriber
	requestClasses
)

var classNames = [requestClasses]string{"requests in flight", "function calls in flight", "long polls", "subscribers"}

// waits reports whether the requests of a class are idle for most of their time.
func (k requestClass) waits() bool { return k == classLongPoll || k == classSubscriber }

// class returns the class of a call that is not an event stream.
func (c *call) class() requestClass {
	isFunctionWorker := c.route.claims && c.route.kind == nil
	canWait := c.route.claims || !c.route.writes()
	switch {
	case c.route.path == functionPath:
		return classFunctionCall
	case isFunctionWorker, canWait && c.params.wait() > 0: // A function worker waits by default.
		return classLongPoll
	default:
		return classOrdinary
	}
}

// occupancy counts the requests in flight and their connections. The zero value is empty.
type occupancy struct {
	mu       sync.Mutex
	requests [requestClasses]int
	// connections counts the requests by remote address, because HTTP/2 requests share connections.
	connections [requestClasses]map[string]int
	// reported is the recent peak of the waiting requests; see reportGrowthLocked.
	reported int
}

// monitoringConnections is the number of connections that API requests leave to readiness checks and metrics.
const monitoringConnections = 16

// One kind of client must leave room for the others. Otherwise, idle workers could keep out the request that would push their job.
const (
	reserveDivisor = 64   // the reserve grows with the limit, but is small because the requests that use it finish quickly
	minReserve     = 16   // connections; enough for a few ordinary clients
	maxReserve     = 1000 // connections; more would leave many descriptors of a large server unused
	// maxReserveDivisor leaves most of a small limit to the waiting clients. It also sets the part of their memory that long polls and
	// subscribers leave to each other.
	maxReserveDivisor = 8
)

// lessReserve returns the part of the connections that one kind of client may use.
func lessReserve(limit int) int {
	reserve := min(max(limit/reserveDivisor, minReserve), maxReserve)
	return limit - min(reserve, limit/maxReserveDivisor)
}

// enter counts the call until leave is called. If the server has no room, it fails immediately and disables keep-alive where that
// frees a connection for other clients.
func (c *call) enter(class requestClass) error {
	o := &c.occupancy
	o.mu.Lock()
	defer o.mu.Unlock()
	if limit := c.limits.of(class); o.requests[class] >= limit {
		return errorf(functions.ResourceExhausted, "too many %s: the limit is %d", classNames[class], limit)
	}
	if !c.hasMemoryLocked(class) || !c.hasConnectionLocked(class) {
		if c.http.ProtoMajor < 2 {
			c.w.Header().Set("Connection", "close")
		}
		return errorf(functions.ResourceExhausted, "too many %s: the server has %d; raise its file descriptor limit or its memory limit", classNames[class], o.requests[class])
	}
	if o.connections[class] == nil {
		o.connections[class] = make(map[string]int)
	}
	o.requests[class]++
	o.connections[class][c.http.RemoteAddr]++
	c.reportGrowthLocked()
	return nil
}

// reportGrowthLocked makes the node measure its memory during a burst of new waiting clients. Workers that only alternate
// between waiting and working do not count as growth.
func (s *server) reportGrowthLocked() {
	o := &s.occupancy
	waiting := o.requests[classLongPoll] + o.requests[classSubscriber]
	if waiting > o.reported {
		s.nodeMemory.Add(4 * memoryPerWaiter) // The factor triggers the measurement well before the memory is full.
	}
	o.reported = waiting + min(max(o.reported-waiting, 0), s.limits.minWaiting)
}

// leave removes a call that enter has counted.
func (c *call) leave(class requestClass) {
	o := &c.occupancy
	o.mu.Lock()
	defer o.mu.Unlock()
	o.requests[class]--
	if from := c.http.RemoteAddr; o.connections[class][from] > 1 {
		o.connections[class][from]--
	} else {
		delete(o.connections[class], from)
	}
}

// hasMemoryLocked reports whether the memory limit allows another request of a class.
func (c *call) hasMemoryLocked(class requestClass) bool {
	if !class.waits() {
		return true
	}
	n, limit := &c.occupancy.requests, c.limits.waiting
	waiting := n[classLongPoll] + n[classSubscriber]
	// Some are always admitted, because workers free memory.
	if n[class] >= c.limits.minWaiting && node.Of(c.net).MemoryNearlyFull(int64(waiting)*c.limits.growth) {
		return false
	}
	return n[class] < limit-limit/maxReserveDivisor && waiting < limit
}

// hasConnectionLocked reports whether the call may occupy its connection.
func (c *call) hasConnectionLocked(class requestClass) bool {
	used := &c.occupancy.connections
	limit := min(c.limits.connections, node.Of(c.net).ConnectionsByMemory()-monitoringConnections)
	waiting, maxWaiting := len(used[classLongPoll])+len(used[classSubscriber]), lessReserve(limit)
	fits := waiting+len(used[classOrdinary])+len(used[classFunctionCall]) < limit
	if class.waits() {
		fits = fits && waiting < maxWaiting && len(used[class]) < lessReserve(maxWaiting)
	}
	return fits || used[class][c.http.RemoteAddr] > 0
}
