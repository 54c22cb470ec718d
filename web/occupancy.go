package web

import (
	"net/http"
	"sync"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/node"
	nodememory "github.com/mosaik-go/mosaik/internal/policy/memory"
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

// class returns the class of a request that is not an event stream.
func (r *route) class(q queryValues) requestClass {
	isFunctionWorker := r.claims && r.kind == nil
	canWait := r.claims || !r.writes()
	switch {
	case r.path == functionPath:
		return classFunctionCall
	case isFunctionWorker, canWait && q.wait() > 0: // A function worker waits by default.
		return classLongPoll
	default:
		return classOrdinary
	}
}

// occupancy counts the requests in flight and their connections, and decides whether there is room for another. It is
// safe for concurrent use.
type occupancy struct {
	limits     *limits
	net        *mosaik.Network
	nodeMemory *nodememory.Budget // nil without a memory limit

	mu       sync.Mutex // guards the following fields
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

// enter counts a request until leave is called. If the server has no room, it fails immediately and disables keep-alive
// where that frees a connection for other clients.
func (o *occupancy) enter(class requestClass, w http.ResponseWriter, r *http.Request) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if limit := o.limits.of(class); o.requests[class] >= limit {
		return errorf(functions.ResourceExhausted, "too many %s: the limit is %d", classNames[class], limit)
	}
	if !o.hasMemoryLocked(class) || !o.hasConnectionLocked(class, r.RemoteAddr) {
		if r.ProtoMajor < 2 {
			w.Header().Set("Connection", "close")
		}
		return errorf(functions.ResourceExhausted, "too many %s: the server has %d; raise its file descriptor limit or its memory limit", classNames[class], o.requests[class])
	}
	if o.connections[class] == nil {
		o.connections[class] = make(map[string]int)
	}
	o.requests[class]++
	o.connections[class][r.RemoteAddr]++
	o.reportGrowthLocked()
	return nil
}

// reportGrowthLocked makes the node measure its memory during a burst of new waiting clients. Workers that only alternate
// between waiting and working do not count as growth.
func (o *occupancy) reportGrowthLocked() {
	waiting := o.requests[classLongPoll] + o.requests[classSubscriber]
	if waiting > o.reported {
		o.nodeMemory.Add(4 * memoryPerWaiter) // The factor triggers the measurement well before the memory is full.
	}
	o.reported = waiting + min(max(o.reported-waiting, 0), o.limits.minWaiting)
}

// leave removes a request that enter has counted.
func (o *occupancy) leave(class requestClass, r *http.Request) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.requests[class]--
	if from := r.RemoteAddr; o.connections[class][from] > 1 {
		o.connections[class][from]--
	} else {
		delete(o.connections[class], from)
	}
}

// hasMemoryLocked reports whether the memory limit allows another request of a class.
func (o *occupancy) hasMemoryLocked(class requestClass) bool {
	if !class.waits() {
		return true
	}
	n, limit := &o.requests, o.limits.waiting
	waiting := n[classLongPoll] + n[classSubscriber]
	// Some are always admitted, because workers free memory.
	if n[class] >= o.limits.minWaiting && node.Of(o.net).MemoryNearlyFull(int64(waiting)*o.limits.growth) {
		return false
	}
	return n[class] < limit-limit/maxReserveDivisor && waiting < limit
}

// hasConnectionLocked reports whether a request may occupy its connection.
func (o *occupancy) hasConnectionLocked(class requestClass, remoteAddr string) bool {
	used := &o.connections
	limit := min(o.limits.connections, node.Of(o.net).ConnectionsByMemory()-monitoringConnections)
	waiting, maxWaiting := len(used[classLongPoll])+len(used[classSubscriber]), lessReserve(limit)
	fits := waiting+len(used[classOrdinary])+len(used[classFunctionCall]) < limit
	if class.waits() {
		fits = fits && waiting < maxWaiting && len(used[class]) < lessReserve(maxWaiting)
	}
	return fits || used[class][remoteAddr] > 0
}
