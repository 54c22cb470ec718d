package main

import (
	"context"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
)

// startMosaik starts one node that serves the echo function and one node that calls it.
func startMosaik() (call func(string) (string, error), stop func(), err error) {
	ctx := context.Background()
	opts := []mosaik.Option{mosaik.WithoutRegistry(), mosaik.WithListen("/ip4/127.0.0.1/tcp/0")}
	server, err := mosaik.New(ctx, "bench functions", opts...)
	if err != nil {
		return nil, nil, err
	}
	client, err := mosaik.New(ctx, "bench functions", append(opts, mosaik.WithBootstrap(server.Addr()))...)
	if err != nil {
		server.Close()
		return nil, nil, err
	}
	stop = func() {
		client.Close()
		server.Close()
	}
	if _, err := functions.Serve(server, "echo", func(_ context.Context, s string) (string, error) { return s, nil }); err != nil {
		stop()
		return nil, nil, err
	}
	echo, err := functions.NewCaller[string, string](client, "echo")
	if err != nil {
		stop()
		return nil, nil, err
	}
	return func(s string) (string, error) { return echo.Call(ctx, s) }, stop, nil
}
