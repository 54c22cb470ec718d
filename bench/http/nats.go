package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/natscluster"
	"github.com/mosaik-go/mosaik/bench/server"
)

// natsArgument is the first argument with which this program runs as a NATS server.
const natsArgument = "nats"

// serveNATS runs a server with the flags of nats-server until it is interrupted.
func serveNATS(args []string) error {
	opts, err := natsserver.ConfigureOptions(flag.NewFlagSet(natsArgument, flag.ContinueOnError), args, nil, nil, nil)
	if err != nil {
		return err
	}
	s, err := natsserver.NewServer(opts)
	if err != nil {
		return err
	}
	s.Start()
	s.WaitForShutdown()
	return nil
}

// startNATS is a starter that uses a key-value bucket in files for each map.
func startNATS(ctx context.Context, c *harness.Cleanup, dir string, w workload) (func() (writer, error), error) {
	addresses, err := freeAddresses()
	routes, routesErr := freeAddresses()
	self, selfErr := os.Executable()
	if err := errors.Join(err, routesErr, selfErr); err != nil {
		return nil, err
	}
	var js jetstream.JetStream
	for i, address := range addresses {
		host, port, _ := strings.Cut(address, ":")
		cmd := exec.Command(self, natsArgument, "-js", "-a", host, "-p", port, "-n", fmt.Sprint("m", i), "-sd", filepath.Join(dir, fmt.Sprint(i)),
			"-cluster_name", "bench", "-cluster", "nats://"+routes[i], "-routes", "nats://"+strings.Join(routes, ",nats://"))
		err := server.Start(ctx, cmd, nil, c.Add, func(context.Context) (err error) {
			js, err = natscluster.Connect(c, address)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	buckets := make([]jetstream.KeyValue, w.maps)
	for m := 0; m < w.maps && err == nil; m++ {
		err = server.Poll(ctx, func() (err error) {
			try, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			buckets[m], err = js.CreateOrUpdateKeyValue(try, jetstream.KeyValueConfig{Bucket: fmt.Sprint("m", m), Replicas: members})
			return err
		})
	}
	put := func(m, key int, value string) error {
		_, err := buckets[m].PutString(ctx, fmt.Sprint(key), value)
		return err
	}
	return func() (writer, error) { return put, nil }, err
}
