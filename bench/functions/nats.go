package main

import (
	"errors"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/mosaik-go/mosaik/bench/certs"
)

// startNATS starts an embedded server, a responder and a requester. Each client has a separate connection.
func startNATS() (call func(string) (string, error), stop func(), err error) {
	tlsServer, tlsClient, err := certs.SelfSigned()
	if err != nil {
		return nil, nil, err
	}
	srv, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, NoLog: true, TLSConfig: tlsServer, TLSTimeout: 5})
	if err != nil {
		return nil, nil, err
	}
	go srv.Start()
	shutdown := func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	}
	if !srv.ReadyForConnections(10 * time.Second) {
		shutdown()
		return nil, nil, errors.New("NATS server did not start")
	}
	responder, err := nats.Connect(srv.ClientURL(), nats.Secure(tlsClient))
	if err != nil {
		shutdown()
		return nil, nil, err
	}
	_, err = responder.Subscribe("echo", func(m *nats.Msg) { m.Respond(m.Data) })
	if err == nil {
		err = responder.Flush()
	}
	requester, dialErr := nats.Connect(srv.ClientURL(), nats.Secure(tlsClient))
	if err = errors.Join(err, dialErr); err != nil {
		responder.Close()
		shutdown()
		return nil, nil, err
	}
	return func(s string) (string, error) {
			m, err := requester.Request("echo", []byte(s), 30*time.Second)
			if err != nil {
				return "", err
			}
			return string(m.Data), nil
		}, func() {
			requester.Close()
			responder.Close()
			shutdown()
		}, nil
}
