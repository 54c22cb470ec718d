// Command server opens a queue and a lock. It reads commands from stdin and writes one line for each: "ok" with the
// result, or an error. It compiles with each release that the tests use.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

var (
	network = flag.String("network", "", "name of the network")
	name    = flag.String("name", "", "seed of the node's identity")
	store   = flag.String("store", "", "directory of the store (default: in memory)")
	journal = flag.String("journal", "", "file to which handlers append their progress")
	expect  = flag.Int("expect", 3, "number of members that bootstrap a collection")
	compact = flag.Bool("compact", false, "compact the log early")
	merge   = flag.Bool("merge", false, "merge histories with writes automatically")
	follow  = flag.Bool("follow", false, "leave the leadership to other members")
)

// lease is the duration of a job's lease.
const lease = 3 * time.Second

// maxEntries limits the logs with -compact.
const maxEntries = 40

type job = collections.Job[int, string, string]

type server struct {
	queue   *collections.PriorityQueue[int, string, string]
	lock    *collections.Lock
	journal *os.File
	load    *load             // nil without -role
	large   *largeCollections // nil without -large

	workCtx context.Context // canceled when stdin is closed
	workers sync.WaitGroup
}

// extensions open what the files that not every release compiles add to the server.
var extensions []func(*mosaik.Network, []groups.Option) error

var commands = map[string]func(s *server, ctx context.Context, arg string) (any, error){
	"status": (*server).status,
	"push": func(s *server, ctx context.Context, key string) (any, error) {
		_, err := s.queue.Push(ctx, 0, key, key)
		return nil, err
	},
	"keys": func(s *server, ctx context.Context, _ string) (any, error) {
		err, keys := s.queue.Strong(ctx), []string{}
		for e := range s.queue.Ascend() {
			keys = append(keys, e.Key)
		}
		return keys, err
	},
	"work": func(s *server, _ context.Context, _ string) (any, error) {
		s.workers.Go(func() {
			s.checkExit(s.queue.RunPool(s.workCtx, collections.Pool{Workers: 4, Lease: lease, GracePeriod: time.Second}, s.handle))
		})
		return nil, nil
	},
}

func (s *server) checkExit(err error) {
	if s.workCtx.Err() == nil {
		log.Fatalf("a worker stopped: %v", err)
	}
}

func (s *server) status(context.Context, string) (any, error) {
	st, lock := s.queue.Status().Group, s.lock.Status().Group
	return map[string]any{
		"Online": st.Online, "History": st.History, "Voters": st.Voters, "Members": len(st.Members),
		"Len": s.queue.Len(), "Text": st.String(), "LockOnline": lock.Online, "LockVoters": lock.Voters,
	}, nil
}

// handle runs a job. A job whose key starts with "long" runs until the file journal+".release" exists, and a job whose
// key starts with "flaky" fails its first attempt.
func (s *server) handle(ctx context.Context, j *job) error {
	key := j.Entry().Key
	fmt.Fprintln(s.journal, "start", key, *name)
	for running := true; running; {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		_, err := os.Stat(*journal + ".release")
		running = strings.HasPrefix(key, "long") && err != nil
	}
	if strings.HasPrefix(key, "flaky") && j.Attempt() == 1 {
		return errors.New("temporary failure")
	}
	_, err := fmt.Fprintln(s.journal, "finish", key, *name)
	return err
}

func main() {
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	opts := []mosaik.Option{mosaik.WithSeed(*name), mosaik.WithoutDHT(), mosaik.WithoutPortMapping(), mosaik.WithLogger(slog.New(slog.NewTextHandler(os.Stderr, nil)))}
	if *store != "" {
		disk, err := pebble.Open(*store)
		if err != nil {
			return err
		}
		defer disk.Close()
		opts = append(opts, mosaik.WithStorage(disk))
	}
	net, err := mosaik.New(context.Background(), *network, opts...)
	if err != nil {
		return err
	}
	defer net.Close()

	group := []groups.Option{groups.ExpectMembers(*expect)}
	if *compact {
		group = append(group, groups.WithRetention(groups.Retention{Keep: 10, MaxEntries: maxEntries}))
	}
	if *merge {
		group = append(group, groups.MergeRepropose())
	}
	if *follow {
		group = append(group, groups.WithPreference(groups.Reluctant))
	}
	s := new(server)
	if s.journal, err = os.OpenFile(*journal, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
		return err
	}
	defer s.journal.Close()
	if s.queue, err = collections.NewPriorityQueue[int, string, string](net, "jobs", collections.WithGroup(group...)); err != nil {
		return err
	}
	if s.lock, err = collections.NewLock(net, "lock", collections.WithGroup(group...)); err != nil {
		return err
	}
	if *opensLarge {
		if s.large, err = defineLarge(group).open(net); err != nil {
			return err
		}
	}
	for _, open := range extensions {
		if err := open(net, group); err != nil {
			return err
		}
	}
	workCtx, stop := context.WithCancel(context.Background())
	s.workCtx = workCtx
	defer s.workers.Wait()
	defer stop()
	if *role != "" {
		if s.load, err = openLoad(net, s, group); err != nil {
			return err
		}
		defer s.load.close()
	}

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		fmt.Println(s.execute(lines.Text()))
	}
	return lines.Err()
}

// execute runs a command and returns its line of output.
func (s *server) execute(line string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	command, arg, _ := strings.Cut(line, " ")
	result, err := commands[command](s, ctx, arg)
	var text []byte
	if err == nil {
		text, err = json.Marshal(result)
	}
	if err != nil {
		return fmt.Sprintf("error %q", err)
	}
	return "ok " + string(text)
}
