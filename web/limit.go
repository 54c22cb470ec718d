package web

import (
	"time"

	"golang.org/x/time/rate"
)

// limits bounds the resources that clients can use.
type limits struct {
	requests      int // concurrent requests, excluding subscribers
	subscribers   int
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

// memoryBudget is the limit of a server's budget, in bytes.
const memoryBudget = 128 << 20

var defaultLimits = limits{
	requests: 1000, subscribers: 20_000, body: 8 << 20, smallBody: 64 << 10, uploadTimeout: 30 * time.Second, writeTimeout: 15 * time.Second,
	heartbeat: 25 * time.Second, perSecond: DefaultRateLimit, burst: 2 * DefaultRateLimit, streams: 500,
}
