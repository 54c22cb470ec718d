package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
)

// operation is a kind of request.
type operation string

const (
	put      operation = "put"
	keyedPut operation = "put with an idempotency key"
	get      operation = "linearizable get"
)

const (
	numKeys        = 1000
	value          = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	requestTimeout = 30 * time.Second
)

// connection is a minimal HTTP/1.1 client, which leaves most of the host's CPU time to the servers.
type connection struct {
	net.Conn
	in   *bufio.Reader
	body bytes.Buffer
}

func dial(address string) (*connection, error) {
	conn, err := net.DialTimeout("tcp", address, requestTimeout)
	if err != nil {
		return nil, err
	}
	return &connection{Conn: conn, in: bufio.NewReader(conn)}, nil
}

// roundTrip sends an encoded request. It fails unless the response has the status 200 and its body contains want.
func (c *connection) roundTrip(request []byte, want string) error {
	if err := c.SetDeadline(time.Now().Add(requestTimeout)); err != nil {
		return err
	}
	if _, err := c.Write(request); err != nil {
		return err
	}
	response, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	c.body.Reset()
	if _, err := c.body.ReadFrom(io.LimitReader(response.Body, 1<<20)); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK || !bytes.Contains(c.body.Bytes(), []byte(want)) {
		return fmt.Errorf("unexpected response: %s: %s", response.Status, &c.body)
	}
	return nil
}

// encodeRequest returns a request with a JSON body. Each header ends with CRLF.
func encodeRequest(method, target, headers, body string) []byte {
	return fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: localhost\r\n%sContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", method, target, headers, len(body), body)
}

// send sends one request on a new connection.
func send(address string, request []byte) error {
	c, err := dial(address)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.roundTrip(request, "")
}

// fill writes every key, which also warms the servers up.
func fill(s system, address string) error {
	for key := range numKeys {
		request, _ := s.request(put, key)
		if err := send(address, request); err != nil {
			return err
		}
	}
	return nil
}

// measure returns the requests per second for a row.
func measure(ctx context.Context, s system, addresses []string, r row) (float64, error) {
	phases := [][]string{addresses}
	if r.connections == 1 {
		phases = [][]string{addresses[:1], addresses[1:2], addresses[2:]}
	}
	var requests atomic.Int64
	var errs []error
	start := time.Now()
	for _, targets := range phases {
		phase, cancel := context.WithTimeout(ctx, *duration/time.Duration(len(phases)))
		errs = append(errs, harness.Concurrently(r.connections, func(i int) error {
			return load(phase, s, targets[i%len(targets)], r.operation, &requests)
		}))
		cancel()
	}
	return float64(requests.Load()) / time.Since(start).Seconds(), errors.Join(append(errs, ctx.Err())...)
}

// load sends requests on one connection until ctx is done, and counts them.
func load(ctx context.Context, s system, address string, op operation, requests *atomic.Int64) error {
	c, err := dial(address)
	if err != nil {
		return err
	}
	defer c.Close()
	for ctx.Err() == nil {
		if err := c.roundTrip(s.request(op, rand.IntN(numKeys))); err != nil {
			return err
		}
		requests.Add(1)
	}
	return nil
}
