package web

import (
	"math"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/node"
)

// limits bounds the resources that clients can use.
type limits struct {
	requests      int           // concurrent ordinary requests, and also concurrent function calls
	subscribers   int           // concurrent subscribers, and also concurrent long polls
	waiting       int           // subscribers and long polls together
	minWaiting    int           // subscribers, and also long polls, that are admitted although the memory is nearly full
	growth        int64         // memory that is reserved for the output of each subscriber and long poll, in bytes
	bodyWaits     int           // periods of half the uploadTimeout for which a body waits for memory
	connections   int           // connections with a request in flight that the file descriptors allow
	buffers       int64         // total size of the small bodies, and also of the subscribers' output, in bytes
	body          int64         // maximum size of a request body, in bytes
	smallBody     int64         // size in bytes from which a body or a response counts against the memory budget
	uploadTimeout time.Duration // time for the client to send a body, or uploadPart bytes of it
	writeTimeout  time.Duration // time for the client to read flushThreshold bytes
	heartbeat     time.Duration // interval between comments on an idle event stream
	perSecond     rate.Limit    // rate limit per token, or per client address if there are no tokens
	burst         int           // burst size of that limit
	// streams is the maximum number of cached producers. Each uses one of the 1024 stream slots in the node's peer
	// entry.
	streams int
}

const (
	// memoryBudget is the limit of a server's budget with ample memory, in bytes.
	memoryBudget = 128 << 20
	// memoryPerWaiter is the memory that a subscriber or a long poll needs, in bytes: 40 KiB, and room for the garbage collector.
	memoryPerWaiter = 80 << 10
	// waiterGrowth is the memory that an idle one can need in addition once it has output, in bytes.
	waiterGrowth = 24 << 10
)

var defaultLimits = limits{
	requests: 1000, subscribers: 20_000, body: 2 * sizelimit.Max, smallBody: 64 << 10, uploadTimeout: 30 * time.Second, writeTimeout: 15 * time.Second,
	heartbeat: 25 * time.Second, perSecond: DefaultRateLimit, burst: 2 * DefaultRateLimit, streams: 500,
	waiting: math.MaxInt, minWaiting: math.MaxInt, bodyWaits: 1, connections: math.MaxInt, buffers: math.MaxInt64,
}

// configureLimits fits the limits to the memory and the file descriptors of the node.
func (s *server) configureLimits() {
	n, l := node.Of(s.net), &s.limits
	l.connections = n.ConnectionsByFiles() - monitoringConnections
	bytes := n.MemoryLimit.Bytes
	if bytes == 0 {
		return
	}
	s.nodeMemory, s.occupancy.nodeMemory = n.Memory, n.Memory
	s.memory.limit = 4 * n.MemoryLimit.Buffer(memoryBudget/4) // an eighth of a low limit
	l.minWaiting, l.buffers = int(bytes>>20), bytes/64
	l.bodyWaits = memoryBudget / s.memory.limit // A smaller budget takes longer for the same burst.
	if n.MemoryLimit.DetectedFrom != "" {
		// The user has not chosen this limit, so the smaller budget only delays requests, and only measured memory rejects clients.
		s.memory.slack = memoryBudget - s.memory.limit
		return
	}
	l.waiting, l.growth = int(min(bytes/memoryPerWaiter, math.MaxInt32)), waiterGrowth
}

// of returns the maximum number of concurrent requests of a class.
func (l *limits) of(class requestClass) int {
	if class.waits() {
		return l.subscribers
	}
	return l.requests
}
