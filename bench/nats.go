package main

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/natscluster"
	"github.com/mosaik-go/mosaik/codec"
)

// natsServer is an embedded NATS server, which uses TLS if the value is true. Each client has a separate connection.
type natsServer bool

func (n natsServer) name() string {
	if n {
		return "nats+tls"
	}
	return "nats"
}

const subject = "bench"

// start starts the server, and returns a function that opens a connection.
func (n natsServer) start(c *harness.Cleanup) (connect func() (*nats.Conn, error), err error) {
	return natscluster.StartOne(c, &server.Options{MaxPending: 1 << 30, MaxPayload: 8 << 20}, bool(n))
}

// subscribe opens a new connection and calls fn for each message.
func subscribe(connect func() (*nats.Conn, error), fn func([]byte)) error {
	c, err := connect()
	if err != nil {
		return err
	}
	sub, err := c.Subscribe(subject, func(m *nats.Msg) { fn(m.Data) })
	if err != nil {
		return err
	}
	return errors.Join(sub.SetPendingLimits(-1, -1), c.Flush())
}

// publishEnd publishes the empty message that marks the end.
func publishEnd(pub *nats.Conn) error {
	return errors.Join(pub.Publish(subject, nil), pub.FlushTimeout(time.Minute))
}

func (n natsServer) rate(size, consumers int, d time.Duration) (result, error) {
	var c harness.Cleanup
	defer c.Run()
	connect, err := n.start(&c)
	if err != nil {
		return result{}, err
	}
	quotes := codec.Must(codec.For[quote]())
	var total atomic.Int64
	var ended sync.WaitGroup
	ended.Add(consumers)
	for range consumers {
		var v quote
		count, over := int64(0), false
		err := subscribe(connect, func(data []byte) {
			if len(data) == 0 { // an empty message marks the end
				if !over {
					over = true
					total.Add(count)
					ended.Done()
				}
				return
			}
			if size == structSize {
				if quotes.Decode(data, &v) != nil {
					return
				}
			}
			count++
		})
		if err != nil {
			return result{}, err
		}
	}
	pub, err := connect()
	if err != nil {
		return result{}, err
	}
	payload := make([]byte, size)
	harness.AwaitIdle(10*time.Second, 100*time.Millisecond, 0.05) // New nodes are still connecting to each other.
	start, cpu := time.Now(), harness.CPUTime()
	for i := uint64(0); ; i++ {
		if i%64 == 0 && time.Since(start) > d {
			break
		}
		if size == structSize {
			if payload, err = quotes.Append(payload[:0], &quote{Seq: i, Time: 1 << 60}); err != nil {
				return result{}, err
			}
		}
		if err := pub.Publish(subject, payload); err != nil {
			return result{}, err
		}
	}
	if err := publishEnd(pub); err != nil {
		return result{}, err
	}
	ended.Wait()
	return result{deliveries: int(total.Load()), took: time.Since(start), cpu: harness.CPUTime() - cpu}, nil
}

func (n natsServer) latency(perSecond int, d time.Duration, h *hdrhistogram.Histogram) error {
	var c harness.Cleanup
	defer c.Run()
	connect, err := n.start(&c)
	if err != nil {
		return err
	}
	quotes := codec.Must(codec.For[quote]())
	origin := time.Now()
	done := make(chan struct{})
	var v quote
	err = subscribe(connect, func(data []byte) {
		if len(data) == 0 {
			close(done)
			return
		}
		if quotes.Decode(data, &v) == nil {
			h.RecordValue(int64(time.Since(origin)) - v.Time)
		}
	})
	if err != nil {
		return err
	}
	pub, err := connect()
	if err != nil {
		return err
	}
	var buf []byte
	err = pace(perSecond, d, func() error {
		if buf, err = quotes.Append(buf[:0], &quote{Time: int64(time.Since(origin))}); err != nil {
			return err
		}
		return pub.Publish(subject, buf)
	})
	if err != nil {
		return err
	}
	if err := publishEnd(pub); err != nil {
		return err
	}
	<-done
	return nil
}
