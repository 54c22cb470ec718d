package main

import (
	"context"
	"errors"
	"io"
	"net"
	"net/textproto"
	"slices"
	"sync/atomic"
)

// tcpRoles show what the link permits. They use one connection for the stream and one for the calls, without TLS.
var tcpRoles = roles{producer: tcpProducer, consumer: tcpConsumer}

// tcpProducer echoes the first connection, and sends the stream on the second.
func tcpProducer(_ context.Context, c nodeConfig) (*node, error) {
	listener, err := net.Listen("tcp", c.addr(c.Site))
	return &node{transfer: func(context.Context, *atomic.Int64) error {
		calls, err := listener.Accept()
		if err != nil {
			return err
		}
		go io.Copy(calls, calls) // The consumer notices if this fails.
		stream, err := listener.Accept()
		for items := slices.Repeat(item, 64); err == nil; {
			_, err = stream.Write(items)
		}
		return err
	}}, err
}

func tcpConsumer(_ context.Context, c nodeConfig) (*node, error) {
	calls, callsErr := net.Dial("tcp", c.addr(0))
	stream, streamErr := net.Dial("tcp", c.addr(0))
	var order textproto.Pipeline // matches the responses with the requests
	return &node{
		call: func(context.Context) error {
			id := order.Next()
			order.StartRequest(id)
			_, writeErr := calls.Write(small)
			order.EndRequest(id)
			order.StartResponse(id)
			defer order.EndResponse(id)
			_, readErr := io.ReadFull(calls, make([]byte, len(small)))
			return errors.Join(writeErr, readErr)
		},
		transfer: func(_ context.Context, received *atomic.Int64) error {
			for buf := make([]byte, 64<<10); ; {
				n, err := stream.Read(buf)
				if err != nil {
					return err
				}
				received.Add(int64(n))
			}
		},
	}, errors.Join(callsErr, streamErr)
}
