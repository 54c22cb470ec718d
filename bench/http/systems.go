package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/server"
)

const members = 3

// system is one of the compared stores.
type system struct {
	name string
	// start starts the members with their data in dir, and returns their HTTP addresses. It passes the functions that
	// stop them to onStop, even if it fails.
	start func(ctx context.Context, dir string, onStop func(func())) ([]string, error)
	// request returns an encoded request, and text that its response must contain.
	request func(op operation, key int) (request []byte, want string)
}

// freeAddresses returns an unused loopback address for each member.
func freeAddresses() (addresses []string, err error) {
	for range members {
		port, err := server.FreePort()
		if err != nil {
			return nil, err
		}
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", port))
	}
	return addresses, nil
}

// startMembers starts the members concurrently, because each waits for a quorum. A member is ready when it serves probe.
func startMembers(ctx context.Context, addresses []string, onStop func(func()), probe []byte, command func(i int) *exec.Cmd) error {
	stops := make([]func(), members)
	err := harness.Concurrently(members, func(i int) error {
		return server.Start(ctx, command(i), nil, func(stop func()) { stops[i] = stop }, func(context.Context) error { return send(addresses[i], probe) })
	})
	for _, stop := range stops {
		if stop != nil {
			onStop(stop)
		}
	}
	return err
}

const token = "the-token-of-this-benchmark"
const authorization = "Authorization: Bearer " + token + "\r\n"

// mosaikSystem runs "mosaik node" with a map of JSON values that is created at run time.
func mosaikSystem(command string, flags ...string) system {
	start := func(ctx context.Context, dir string, onStop func(func())) ([]string, error) {
		addresses, err := freeAddresses()
		if err != nil {
			return nil, err
		}
		create := encodeRequest("PUT", "/api/collections/map/bench", authorization, "")
		return addresses, startMembers(ctx, addresses, onStop, create, func(i int) *exec.Cmd {
			cmd := exec.Command(command, "node", "bench", "--members", fmt.Sprint(members), "--data", filepath.Join(dir, fmt.Sprint(i)), "--http", addresses[i])
			cmd.Args = append(cmd.Args, flags...)
			cmd.Env = append(os.Environ(), "MOSAIK_WEB_TOKEN="+token, "MOSAIK_REGISTRY="+filepath.Join(dir, "registry"))
			return cmd
		})
	}
	return system{"mosaik", start, func(op operation, key int) ([]byte, string) {
		target, headers := fmt.Sprint("/api/maps/bench?key=", key), authorization
		switch op {
		case get:
			return encodeRequest("GET", target+"&strong", headers, ""), value
		case keyedPut:
			headers += fmt.Sprintf("Idempotency-Key: %x\r\nMosaik-Idempotency: replicated\r\n", rand.Uint64())
		}
		return encodeRequest("PUT", target, headers, `"`+value+`"`), `"version"`
	}}
}

// etcdArgument is the first argument with which this program runs as an etcd server.
const etcdArgument = "etcd"

func etcdSystem(flags ...string) system {
	encoded := base64.StdEncoding.EncodeToString([]byte(value))
	request := func(op operation, key int) ([]byte, string) {
		name := base64.StdEncoding.EncodeToString(fmt.Append(nil, key))
		if op == get {
			return encodeRequest("POST", "/v3/kv/range", "", `{"key":"`+name+`"}`), encoded
		}
		return encodeRequest("POST", "/v3/kv/put", "", `{"key":"`+name+`","value":"`+encoded+`"}`), `"revision"`
	}
	start := func(ctx context.Context, dir string, onStop func(func())) ([]string, error) {
		addresses, err := freeAddresses()
		peers, peerErr := freeAddresses()
		self, selfErr := os.Executable()
		if err := errors.Join(err, peerErr, selfErr); err != nil {
			return nil, err
		}
		var cluster []string
		for i, peer := range peers {
			cluster = append(cluster, fmt.Sprintf("m%d=http://%s", i, peer))
		}
		probe, _ := request(put, 0)
		return addresses, startMembers(ctx, addresses, onStop, probe, func(i int) *exec.Cmd {
			client, peer := "http://"+addresses[i], "http://"+peers[i]
			cmd := exec.Command(self, etcdArgument, "--name", fmt.Sprint("m", i), "--data-dir", filepath.Join(dir, fmt.Sprint(i)), "--log-level", "error",
				"--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
				"--initial-cluster", strings.Join(cluster, ","))
			cmd.Args = append(cmd.Args, flags...)
			return cmd
		})
	}
	return system{"etcd", start, request}
}
