package main

import (
	"context"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/functions"
)

// startMosaik starts one node that serves the echo function and one node that calls it.
func startMosaik(c *harness.Cleanup) (call func(string) (string, error), err error) {
	ctx := context.Background()
	opts := []mosaik.Option{mosaik.WithoutRegistry(), mosaik.WithListen("/ip4/127.0.0.1/tcp/0")}
	server, err := mosaik.New(ctx, "bench functions", opts...)
	if err != nil {
		return nil, err
	}
	c.Add(func() { server.Close() })
	client, err := mosaik.New(ctx, "bench functions", append(opts, mosaik.WithBootstrap(server.Addr()))...)
	if err != nil {
		return nil, err
	}
	c.Add(func() { client.Close() })
	if _, err := functions.Serve(server, "echo", func(_ context.Context, s string) (string, error) { return s, nil }); err != nil {
		return nil, err
	}
	echo, err := functions.NewCaller[string, string](client, "echo")
	return func(s string) (string, error) { return echo.Call(ctx, s) }, err
}
