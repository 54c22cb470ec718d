package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
	"github.com/mosaik-go/mosaik/bench/server"
)

const (
	writtenBytes = 400e6 // by each workload
	writers      = 16
)

// workload is a row of the comparison of memory.
type workload struct {
	name                   string
	maps, keys, valueBytes int
	limit                  string // for mosaik
}

var workloads = []workload{
	{"4 maps with 10 values of 40 KB", 4, 10, 40_000, "128MiB"},
	{"20,000 values of 10 KB", 1, 20_000, 10_000, "400MB"},
}

// writer stores a value under a key of a map. It is not safe for concurrent use.
type writer func(mapIndex, key int, value string) error

// starter starts a cluster for a workload, and returns a function that connects a writer.
type starter func(ctx context.Context, c *harness.Cleanup, dir string, w workload) (connect func() (writer, error), err error)

// usage is the result of a workload.
type usage struct{ anonymous, resident, rate float64 }

// compareMemory prints the peak memory of the largest member of each system.
func compareMemory(ctx context.Context, command string) error {
	starters := []starter{startMosaik(command, true), startMosaik(command, false), startEtcd, startNATS}
	fmt.Printf("\nMedians of %d rounds.\n\n| data | system | anonymous MiB | with mapped files | puts/s |\n|---|---|---|---|---|\n", *rounds)
	for _, w := range workloads {
		names := []string{"mosaik, limit " + w.limit, "mosaik, no limit", "etcd", "NATS"}
		results := make([][]usage, len(starters))
		for _, i := range harness.Turns(*rounds, len(starters)) {
			u, err := measureMemory(ctx, starters[i], w)
			if err != nil {
				return fmt.Errorf("%s: %w", names[i], err)
			}
			results[i] = append(results[i], u)
		}
		for i, r := range results {
			fmt.Printf("| %s | %s | %.0f | %.0f | %s |\n", w.name, names[i], report.MedianOf(r, func(u usage) float64 { return u.anonymous }),
				report.MedianOf(r, func(u usage) float64 { return u.resident }), report.Thousands(report.MedianOf(r, func(u usage) float64 { return u.rate })))
		}
	}
	return nil
}

// measureMemory runs a workload. The rate is for its second half, in which all keys exist.
func measureMemory(ctx context.Context, start starter, w workload) (u usage, err error) {
	var c harness.Cleanup
	defer c.Run()
	dir, err := c.TempDir()
	if err != nil {
		return u, err
	}
	connect, err := start(ctx, &c, dir, w)
	if err != nil {
		return u, err
	}
	var all [writers]writer
	for i := range all {
		if all[i], err = connect(); err != nil {
			return u, err
		}
	}
	count := writtenBytes / 2 / w.valueBytes
	for range 2 {
		began, done := time.Now(), make(chan error, 1)
		go func() { done <- harness.Concurrently(writers, func(i int) error { return w.write(all[i], i, count) }) }()
		for ; len(done) == 0; time.Sleep(40 * time.Millisecond) {
			u.sampleChildren()
		}
		u.rate, err = float64(count)/time.Since(began).Seconds(), errors.Join(err, <-done)
	}
	return u, err
}

// write sends one writer's part of count puts.
func (w workload) write(put writer, first, count int) error {
	noise := make([]byte, w.valueBytes/4*3)
	for i := first; i < count; i += writers {
		rand.Read(noise)
		if err := put(i%w.maps, i/w.maps%w.keys, base64.StdEncoding.EncodeToString(noise)); err != nil {
			return err
		}
	}
	return nil
}

var residentKiB = regexp.MustCompile(`VmRSS:\s*(\d+) kB\nRssAnon:\s*(\d+)`)

// sampleChildren raises the peaks to the sizes of the child processes.
func (u *usage) sampleChildren() {
	lists, _ := filepath.Glob("/proc/self/task/*/children")
	for _, list := range lists {
		pids, _ := os.ReadFile(list)
		for pid := range strings.FieldsSeq(string(pids)) {
			status, _ := os.ReadFile("/proc/" + pid + "/status")
			if m := residentKiB.FindStringSubmatch(string(status)); m != nil {
				resident, _ := strconv.ParseFloat(m[1], 64)
				anonymous, _ := strconv.ParseFloat(m[2], 64)
				u.resident, u.anonymous = max(u.resident, resident/1024), max(u.anonymous, anonymous/1024)
			}
		}
	}
}

// httpWriters returns a function that connects writers to an address.
func httpWriters(c *harness.Cleanup, address string, request func(mapIndex, key int, value string) []byte) func() (writer, error) {
	return func() (writer, error) {
		conn, err := dial(address)
		if err != nil {
			return nil, err
		}
		c.Add(func() { conn.Close() })
		return func(m, key int, value string) error { return conn.roundTrip(request(m, key, value), "") }, nil
	}
}

func startMosaik(command string, limited bool) starter {
	return func(ctx context.Context, c *harness.Cleanup, dir string, w workload) (func() (writer, error), error) {
		if !limited {
			w.limit = "0"
		}
		addresses, err := mosaikSystem(command, "--memory-limit", w.limit).start(ctx, dir, c.Add)
		for m := 0; m < w.maps && err == nil; m++ {
			err = server.Poll(ctx, func() error { // a repetition has the status 200
				return send(addresses[0], encodeRequest("PUT", fmt.Sprint("/api/collections/map/m", m), authorization, ""))
			})
		}
		if err != nil {
			return nil, err
		}
		return httpWriters(c, addresses[0], func(m, key int, value string) []byte {
			return encodeRequest("PUT", fmt.Sprintf("/api/maps/m%d?key=%d", m, key), authorization, `"`+value+`"`)
		}), nil
	}
}

func startEtcd(ctx context.Context, c *harness.Cleanup, dir string, _ workload) (func() (writer, error), error) {
	addresses, err := etcdSystem("--auto-compaction-retention", "5s").start(ctx, dir, c.Add)
	if err != nil {
		return nil, err
	}
	encode := base64.StdEncoding.EncodeToString
	return httpWriters(c, addresses[0], func(m, key int, value string) []byte {
		return encodeRequest("POST", "/v3/kv/put", "", `{"key":"`+encode(fmt.Append(nil, m, key))+`","value":"`+encode([]byte(value))+`"}`)
	}), nil
}
