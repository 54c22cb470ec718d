package main

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/mosaik-go/mosaik/bench/certs"
	"github.com/mosaik-go/mosaik/bench/harness"
)

// echoService is the descriptor that protoc would generate for this method:
//
//	rpc Call(google.protobuf.StringValue) returns (google.protobuf.StringValue)
var echoService = grpc.ServiceDesc{
	ServiceName: "bench.Echo",
	HandlerType: (*any)(nil),
	Methods: []grpc.MethodDesc{{MethodName: "Call", Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		in := new(wrapperspb.StringValue)
		if err := decode(in); err != nil {
			return nil, err
		}
		return wrapperspb.String(in.Value), nil
	}}},
}

// startGRPC starts an echo server and a client that share one connection.
func startGRPC(c *harness.Cleanup) (call func(string) (string, error), err error) {
	tlsServer, tlsClient, err := certs.SelfSigned()
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	srv := grpc.NewServer(grpc.Creds(credentials.NewTLS(tlsServer)))
	srv.RegisterService(&echoService, struct{}{})
	go srv.Serve(l)
	c.Add(srv.Stop)
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(credentials.NewTLS(tlsClient)))
	if err != nil {
		return nil, err
	}
	c.Add(func() { conn.Close() })
	return func(s string) (string, error) {
		// the same timeout as the other systems
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		out := new(wrapperspb.StringValue)
		err := conn.Invoke(ctx, "/bench.Echo/Call", wrapperspb.String(s), out)
		return out.Value, err
	}, nil
}
