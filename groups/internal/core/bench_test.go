package core

import (
	"fmt"
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// BenchmarkCore measures the engine alone: three engines in one goroutine, without network or disk. proposers is the
// number of concurrent 64-byte calls on one member. With wire=true, messages are encoded and decoded.
func BenchmarkCore(b *testing.B) {
	for _, where := range []string{"leader", "follower"} {
		for _, codec := range []bool{false, true} {
			for _, proposers := range []int{1, 16, 256} {
				name := fmt.Sprintf("%s/wire=%v/proposers=%d", where, codec, proposers)
				b.Run(name, func(b *testing.B) { benchExecute(b, where, codec, proposers) })
			}
		}
	}
}

// benchCluster returns a group of three that records no outcomes.
func benchCluster(codec bool) (c *cluster, leader, follower *testNode) {
	c = newCluster()
	c.formGroup("a", "b", "c")
	c.codec = codec
	for _, n := range c.nodes {
		n.quiet = true
	}
	return c, c.leader(), c.followers()[0]
}

// deliverBatch delivers all messages in flight and flushes each receiver once, as a driver does.
func (c *cluster) deliverBatch() {
	queue := c.queue
	c.queue = nil
	for _, n := range c.nodes {
		got := false
		for i := range queue {
			if queue[i].to == n {
				queue[i].receive()
				got = true
			}
		}
		if got {
			n.flush()
		}
	}
	if c.queue == nil {
		clear(queue)
		c.queue = queue[:0]
	}
}

func benchExecute(b *testing.B, where string, codec bool, proposers int) {
	c, n, follower := benchCluster(codec)
	if where == "follower" {
		n = follower
	}
	payload := make([]byte, 64)
	free := make([]*Call, proposers)
	for i := range free {
		free[i] = &Call{Count: 1, Payload: payload}
	}
	finished, started := 0, 0
	n.onDone = func(call *Call, _ Index) {
		finished++
		free = append(free, call)
	}
	sent := 0
	c.onMessage = func(wire.Message) { sent++ }
	b.ReportAllocs()
	b.ResetTimer()
	for finished < b.N {
		for len(free) > 0 && started < b.N {
			n.eng.Submit(c.now, free[len(free)-1])
			free = free[:len(free)-1]
			started++
		}
		n.flush()
		c.deliverBatch()
		if started%4096 == 0 {
			c.now += testTick
			for _, x := range c.nodes {
				x.eng.Tick(c.now)
				x.flush()
			}
		}
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "cmd/s")
	b.ReportMetric(float64(sent)/float64(b.N), "msgs/op")
}

// BenchmarkStrongRead measures concurrent strong reads on one member.
func BenchmarkStrongRead(b *testing.B) {
	for _, where := range []string{"leader", "follower"} {
		for _, readers := range []int{1, 256} {
			b.Run(fmt.Sprintf("%s/readers=%d", where, readers), func(b *testing.B) {
				c, n, follower := benchCluster(true)
				if where == "follower" {
					n = follower
				}
				free := make([]*Read, readers)
				for i := range free {
					free[i] = new(Read)
				}
				finished, started := 0, 0
				n.onRead = func(r ReadReady) {
					finished++
					free = append(free, r.Read)
				}
				b.ReportAllocs()
				b.ResetTimer()
				for finished < b.N {
					for len(free) > 0 && started < b.N {
						n.eng.Read(c.now, free[len(free)-1])
						free = free[:len(free)-1]
						started++
					}
					n.flush()
					c.deliverBatch()
				}
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "reads/s")
			})
		}
	}
}

// BenchmarkIdle measures 100 ms of an idle group of three: ticks, heartbeats and their responses. A node with 1,000
// groups does a third of this work 10,000 times per second.
func BenchmarkIdle(b *testing.B) {
	c, _, _ := benchCluster(true)
	b.ReportAllocs()
	for b.Loop() {
		c.advance(testTick)
	}
}
