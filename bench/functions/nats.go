package main

import (
	"errors"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/natscluster"
)

// startNATS starts an embedded server, a responder and a requester. Each client has a separate connection.
func startNATS(c *harness.Cleanup) (call func(string) (string, error), err error) {
	connect, err := natscluster.StartOne(c, new(server.Options), true)
	if err != nil {
		return nil, err
	}
	responder, err1 := connect()
	requester, err2 := connect()
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	_, err = responder.Subscribe("echo", func(m *nats.Msg) { m.Respond(m.Data) })
	return func(s string) (string, error) {
		m, err := requester.Request("echo", []byte(s), 30*time.Second)
		if err != nil {
			return "", err
		}
		return string(m.Data), nil
	}, errors.Join(err, responder.Flush())
}
