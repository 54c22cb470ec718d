package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/collections"
)

// requests returns an op that sends requests of the form "METHOD PATH [BODY]", and counts the last response.
func requests(count func([]byte, error) (int, error), all ...string) op {
	return func(c *call) (int, error) {
		var out []byte
		var err error
		for i := 0; i < len(all) && err == nil; i++ {
			parts := append(strings.SplitN(all[i], " ", 3), "")
			body := []byte(parts[2])
			if parts[2] == theValue {
				body = c.valJSON
			}
			out, err = c.http(parts[0]+" "+parts[1], body)
		}
		return count(out, err)
	}
}

// command returns an op that runs a subcommand, and counts its output.
func command(count func([]byte, error) (int, error), subcommand string, args ...string) op {
	return func(c *call) (int, error) {
		args := slices.Clone(args)
		if i := slices.Index(args, theValue); i >= 0 {
			args[i] = string(c.valJSON)
		}
		return count(c.run(nil, subcommand, args...))
	}
}

func sequence(first, second op) op {
	return func(c *call) (int, error) { return then(first(c))(second(c)) }
}

// then returns a function that adds the error of an earlier operation to the result of an op.
func then[T any](_ T, earlier error) func(int, error) (int, error) {
	return func(n int, err error) (int, error) { return n, errors.Join(earlier, err) }
}

// sum adds up the counts of do for all items.
func sum[T any](items iter.Seq[T], do func(T) (int, error)) (total int, err error) {
	for item := range items {
		n, err := do(item)
		total += n
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

// repeat adds up the counts of n runs.
func repeat(c *call, n int, do op) (int, error) {
	return sum(slices.Values(make([]struct{}, n)), func(struct{}) (int, error) { return do(c) })
}

// together runs the ops concurrently, and adds up their counts.
func together(c *call, ops ...op) (int, error) {
	var total atomic.Int64
	err := harness.Concurrently(len(ops), func(i int) error {
		n, err := ops[i](c)
		total.Add(int64(n))
		return err
	})
	return int(total.Load()), err
}

func contended(update op) op {
	updater := op(func(c *call) (int, error) { return repeat(c, changes, update) })
	return func(c *call) (int, error) { return together(c, slices.Repeat([]op{updater}, workers)...) }
}

func previous(out collections.Outcome[record], err error) (int, error) {
	return len(out.Value.Note), err
}
func imported(out collections.Outcome[int], err error) (int, error) { return out.Value, err }
func span(s collections.Span, err error) (int, error)               { return s.Len(), err }
func remote(r record, _ bool, err error) (int, error)               { return len(r.Note), err }
func records(out []byte, err error) (int, error)                    { return bytes.Count(out, []byte(city)), err }

// local returns a function that counts a member's read, which follows a call of Strong.
func local(strong error) func(record, bool) (int, error) {
	return func(r record, ok bool) (int, error) { return remote(r, ok, strong) }
}

func applied[T any](out collections.Outcome[T], err error) (int, error) {
	if !out.OK {
		return 0, err
	}
	return 1, err
}

func count[T any](strong error, all iter.Seq[T]) (int, error) {
	return sum(all, func(T) (int, error) { return 1, strong })
}

func countRemote[T any](all iter.Seq2[T, error]) (n int, err error) {
	for _, err := range all {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

func putManyBody() []byte {
	var puts []map[string]any
	for _, r := range many {
		puts = append(puts, map[string]any{"key": r.ID, "value": r})
	}
	return encode(map[string]any{"put": puts})
}

func backUpReplicas(c *call) (int, error) {
	return done(sum(slices.Values(c.replicas), func(r replica) (int, error) { return done(r.Backup(c, io.Discard)) }))
}

func export(c *call, to func(context.Context, io.Writer) error) (int, error) {
	var b bytes.Buffer
	err := to(c, &b)
	return records(b.Bytes(), err)
}

func appendBatches(c *call, to func(context.Context, ...record) (collections.Span, error)) (int, error) {
	return sum(slices.Chunk(c.records, batchSize), func(batch []record) (int, error) { return span(to(c, batch...)) })
}

// pages returns an op that counts the elements of a listing. param takes the position of the next page.
func pages(path, param string) op {
	return func(c *call) (n int, err error) {
		for query := ""; ; {
			r, err := c.ask("GET "+path+query, nil)
			n += len(r.Entries) + len(r.Elements) + len(r.Items)
			isLast := r.Next == nil || param == "from" && !r.More // A log has a next position also at its end.
			if err != nil || isLast {
				return n, err
			}
			if r.Cursor != nil {
				r.Next = r.Cursor
			}
			query = "?" + param + "=" + url.QueryEscape(strings.Trim(string(r.Next), `"`))
		}
	}
}

func (c *call) release(l *collections.Lease, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	return 1, l.Release(c)
}

func (c *call) releaseEntry(l *collections.Lease, ok bool, err error) (int, error) {
	if !ok {
		return 0, err
	}
	return c.release(l, err)
}

// lease returns an op that acquires and releases a lease of the collection at path.
func lease(path, acquire string, withValue bool) op {
	return func(c *call) (int, error) {
		var body []byte
		if withValue {
			body = c.valJSON
		}
		r, err := c.ask("POST "+path+"/"+acquire, body)
		return then(r, err)(done(c.http("POST "+path+"/leases/"+r.ID+"/release", nil)))
	}
}

type change = collections.Change[string, record]

func contents(watch iter.Seq[change]) (n int, err error) {
	for c := range watch {
		if c.Kind == collections.Ready {
			break
		}
		if c.Kind != collections.Reset {
			n++
		}
	}
	return n, nil
}

func contentsOverHTTP(c *call) (int, error) {
	e, err := c.follow(c, "of=maps/map")
	if err != nil {
		return 0, err
	}
	defer e.Close()
	_, n, err := e.until("ready")
	return n - 1, err // The first event is the reset.
}

func contentsByCommand(c *call) (n int, err error) {
	cmd := c.command(c, "map watch", "map")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return 0, err
	}
	defer cmd.Wait()
	defer cmd.Process.Kill()
	for r := bufio.NewReader(out); n < c.elements && err == nil; {
		var found int
		found, err = records(r.ReadBytes('\n'))
		n += found
	}
	return n, err
}

// watchPuts subscribes to a key, and waits for the change after each put.
func watchPuts(c *call, m interface {
	Put(context.Context, string, record, ...collections.PutOption) (collections.Outcome[record], error)
	WatchKey(context.Context, string, collections.Version) iter.Seq[change]
}) (int, error) {
	next, stop := iter.Pull(m.WatchKey(c, firstKey, 0))
	defer stop()
	receive := func() (int, error) {
		change, _ := next()
		return len(change.New.Note), c.Err()
	}
	for n, err := receive(); n == 0 && err == nil; n, err = receive() { // up to the current value
	}
	return repeat(c, changes, func(c *call) (int, error) { return then(m.Put(c, firstKey, c.val))(receive()) })
}

func watchPutsOverHTTP(c *call) (int, error) {
	e, err := c.follow(c, "of=maps/map/"+firstKey)
	if err != nil {
		return 0, err
	}
	defer e.Close()
	if _, _, err := e.until("ready"); err != nil {
		return 0, err
	}
	return repeat(c, changes, sequence(requests(done, "PUT maps/map?key="+firstKey+" VALUE"), func(*call) (int, error) {
		line, _, err := e.until("put")
		n, err := padding(line, err)
		return n / 2, err // The event has the old and the new value.
	}))
}

// consume runs a consumer until it has reported total items, and lets it finish them.
func consume(c *call, total int, run func(ctx context.Context, add func(int)) error) (int, error) {
	ctx, stop := context.WithCancel(c)
	defer stop()
	var handled atomic.Int64
	err := run(ctx, func(n int) {
		if handled.Add(int64(n)) >= int64(total) {
			stop()
		}
	})
	if errors.Is(err, context.Canceled) {
		err = c.Err()
	}
	return int(handled.Load()), err
}

func pool[J any](c *call, run func(context.Context, collections.Pool, func(context.Context, J) error) error) (int, error) {
	return consume(c, c.messages, func(ctx context.Context, add func(int)) error {
		return run(ctx, collections.Pool{Workers: workers, Lease: 30 * time.Second}, func(context.Context, J) error {
			add(1)
			return nil
		})
	})
}

// poolOverHTTP returns an op whose workers take and complete one job at a time, until none is left.
func poolOverHTTP(path string) op {
	worker := op(func(c *call) (n int, err error) {
		for ; ; n++ {
			r, err := c.ask("POST "+path+"/take?wait=0s", nil)
			if r.ID == "" {
				return n, err
			}
			if _, err := c.http("POST "+path+"/jobs/"+r.ID+"/done", nil); err != nil {
				return n, err
			}
		}
	})
	return func(c *call) (int, error) { return together(c, slices.Repeat([]op{worker}, workers)...) }
}

func cursor(c *call, reader *collections.Cursor[record]) (int, error) {
	return consume(c, c.elements, func(ctx context.Context, add func(int)) error {
		return reader.Run(ctx, func(_ context.Context, batch []collections.Item[record]) error {
			add(len(batch))
			return nil
		}, collections.BatchSize(batchSize))
	})
}

func cursorOverHTTP(c *call) (n int, err error) {
	held, err := c.ask("POST logs/log/cursors/c/acquire", nil)
	path := "POST logs/log/cursors/c/leases/" + held.ID
	for page := (reply{More: true}); page.More && err == nil; {
		page, err = c.ask(fmt.Sprint("GET logs/log/items?from=", n+1), nil)
		n += len(page.Items)
		_, err = then(page, err)(done(c.http(fmt.Sprint(path, "/commit?offset=", n), nil)))
	}
	return n, errors.Join(err, second(c.http(path+"/release", nil)))
}

func second[T any](_ T, err error) error { return err }

// stream returns an op that sends and receives the messages concurrently.
func stream(send, receive op) op {
	return func(c *call) (int, error) {
		return together(c,
			func(c *call) (int, error) { return 0, second(repeat(c, c.messages, send)) },
			func(c *call) (int, error) { return repeat(c, c.messages, receive) })
	}
}

func streamByCommand(c *call) (int, error) {
	items := bytes.Repeat(append(encode(many[0]), '\n'), c.messages)
	return together(c,
		func(c *call) (int, error) { return 0, second(c.run(items, "stream pub", viaCommand)) },
		command(lines, "stream sub", viaCommand, fmt.Sprint("--count=", c.messages)))
}
