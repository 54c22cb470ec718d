package main

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/mosaik-go/mosaik/collections"
)

const getMany = "map get, 100 keys"

// theValue stands for the value of the input in a request or among the arguments of a command.
const theValue = "VALUE"

// features returns the rows of the sweep. The drivers have their ops under the same names.
func features(in input) []feature {
	all, note, middle := in.elements, in.note, in.elements/2
	keys, write := manyKeys(), collections.MapWrite[string, record]{}
	for _, r := range many {
		write.Put = append(write.Put, collections.MapPut[string, record]{Key: r.ID, Value: r})
	}
	increment := func(n int, _ bool) (int, bool) { return n + 1, true }
	callServed := func(c *call) (int, error) {
		echo, err := c.callers[c.via].Call(c, c.val.Note)
		return len(echo), err
	}
	return []feature{
		// The backup comes first, because later rows add a varying amount of data.
		{name: "backup", want: 1, member: backUpReplicas,
			http:    requests(done, "GET backup"),
			command: command(done, "backup", "-")},

		{name: "map put", want: note, script: script,
			member:  func(c *call) (int, error) { return previous(c.member.m.Put(c, firstKey, c.val)) },
			client:  func(c *call) (int, error) { return previous(c.client.m.Put(c, firstKey, c.val)) },
			http:    requests(padding, "PUT maps/map?key="+firstKey+" VALUE"),
			command: command(func(_ []byte, err error) (int, error) { return note, err }, "map put", "map", firstKey, theValue)},
		{name: "map get", want: note, script: script,
			member:  func(c *call) (int, error) { return local(c.member.m.Strong(c))(c.member.m.Get(firstKey)) },
			client:  func(c *call) (int, error) { return remote(c.client.m.Get(c, firstKey)) },
			http:    requests(padding, "GET maps/map?key="+firstKey),
			command: command(padding, "map get", "map", firstKey)},
		{name: "map put, 100 keys", want: 1, script: script,
			member: func(c *call) (int, error) { return applied(c.member.m.Apply(c, write)) },
			client: func(c *call) (int, error) { return applied(c.client.m.Apply(c, write)) },
			http:   requests(done, "POST maps/map/txn "+string(putManyBody()))},
		{name: getMany, want: len(keys), script: script,
			member: func(c *call) (found int, err error) {
				err = c.member.m.Strong(c)
				for _, key := range keys {
					if _, ok := c.member.m.Get(key); ok {
						found++
					}
				}
				return found, err
			},
			client: func(c *call) (int, error) {
				got, err := c.client.m.GetMany(c, keys...)
				return len(slices.DeleteFunc(got, func(o collections.Outcome[record]) bool { return !o.OK })), err
			},
			http: requests(records, "GET maps/map?keys="+url.QueryEscape(string(encode(keys))))},
		{name: "map add", want: 1, script: script,
			member: func(c *call) (int, error) { return done(c.member.counters.Add(c, "sum", 1)) },
			client: func(c *call) (int, error) { return done(c.client.counters.Add(c, "sum", 1)) },
			http:   requests(done, "POST maps/counters/add?key=sum 1")},
		{name: "map update, contended", want: workers * changes, script: script,
			before: func(c *call) (int, error) { return done(c.member.counters.Put(c, "hot", 0)) },
			member: contended(func(c *call) (int, error) { return done(c.member.counters.Update(c, "hot", increment)) }),
			client: contended(func(c *call) (int, error) { return done(c.client.counters.Update(c, "hot", increment)) }),
			after: func(c *call) (int, error) {
				n, _, err := c.client.counters.Get(c, "hot")
				return n, err
			}},
		{name: "map ephemeral entry", want: 1, script: script,
			member: func(c *call) (int, error) { return c.releaseEntry(c.member.m.PutEphemeral(c, "ephemeral", c.val)) },
			client: func(c *call) (int, error) { return c.releaseEntry(c.client.m.PutEphemeral(c, "ephemeral", c.val)) },
			http:   lease("maps/map", "ephemeral?key=ephemeral", true)},
		{name: "map list", want: all, script: script,
			member:  func(c *call) (int, error) { return count(c.member.m.Strong(c), c.member.m.Values()) },
			client:  func(c *call) (int, error) { return countRemote(c.client.m.All(c)) },
			http:    pages("maps/map", "after"),
			command: command(lines, "map get", "map")},
		{name: "map watch, contents", want: all, script: script,
			member:  func(c *call) (int, error) { return contents(c.member.m.Watch(collections.WithReady(c), 0)) },
			client:  func(c *call) (int, error) { return contents(c.client.m.Watch(collections.WithReady(c), 0)) },
			http:    contentsOverHTTP,
			command: contentsByCommand},
		{name: "map watch, 10 puts", want: changes * note, script: script,
			member: func(c *call) (int, error) { return watchPuts(c, c.member.m) },
			client: func(c *call) (int, error) { return watchPuts(c, c.client.m) },
			http:   watchPutsOverHTTP},
		{name: "map export", want: all,
			member:  func(c *call) (int, error) { return export(c, c.member.m.Export) },
			client:  func(c *call) (int, error) { return export(c, c.client.m.Export) },
			command: command(records, "map export", "map")},
		{name: "map import", want: all,
			before: func(c *call) (int, error) { return done(c.member.imported.Clear(c)) },
			member: func(c *call) (int, error) { return imported(c.member.imported.Import(c, bytes.NewReader(c.exported))) },
			client: func(c *call) (int, error) { return imported(c.client.imported.Import(c, bytes.NewReader(c.exported))) },
			command: func(c *call) (int, error) {
				_, err := c.run(c.exported, "map import", "imported")
				return all, err
			},
			after: func(c *call) (int, error) { return c.client.imported.Len(c) }},

		{name: "set add and remove", want: 1, script: script,
			member: func(c *call) (int, error) {
				return then(c.member.set.Add(c, "x"))(applied(c.member.set.Remove(c, "x")))
			},
			client: func(c *call) (int, error) {
				return then(c.client.set.Add(c, "x"))(applied(c.client.set.Remove(c, "x")))
			},
			http:    requests(done, "PUT sets/set?key=x", "DELETE sets/set?key=x"),
			command: sequence(command(done, "set put", "set", "x"), command(done, "set delete", "set", "x"))},
		{name: "set list", want: all, script: script,
			member:  func(c *call) (int, error) { return count(c.member.set.Strong(c), c.member.set.All()) },
			client:  func(c *call) (int, error) { return countRemote(c.client.set.All(c)) },
			http:    pages("sets/set", "after"),
			command: command(lines, "set get", "set")},

		{name: "vec push and pop", want: note, script: script,
			member: func(c *call) (int, error) {
				return then(c.member.vec.PushBack(c, c.val))(previous(c.member.vec.PopBack(c)))
			},
			client: func(c *call) (int, error) {
				return then(c.client.vec.PushBack(c, c.val))(previous(c.client.vec.PopBack(c)))
			},
			http:    requests(padding, "POST lists/vec VALUE", "POST lists/vec/pop?last"),
			command: sequence(command(done, "vec put", "vec", theValue), command(padding, "vec delete", "vec", fmt.Sprint(all)))},
		{name: "vec insert and remove", want: note, script: script,
			member: func(c *call) (int, error) {
				return then(c.member.vec.Insert(c, middle, c.val))(previous(c.member.vec.Remove(c, middle)))
			},
			client: func(c *call) (int, error) {
				return then(c.client.vec.Insert(c, middle, c.val))(previous(c.client.vec.Remove(c, middle)))
			},
			http: requests(padding, fmt.Sprintf("POST lists/vec/%d VALUE", middle), fmt.Sprint("DELETE lists/vec/", middle))},
		{name: "vec list", want: all, script: script,
			member: func(c *call) (n int, err error) {
				err = c.member.vec.Strong(c)
				for range c.member.vec.All() {
					n++
				}
				return n, err
			},
			client:  func(c *call) (int, error) { return countRemote(c.client.vec.All(c)) },
			http:    pages("lists/vec", "after"),
			command: command(lines, "vec get", "vec")},

		{name: "cell put and get", want: note, script: script,
			member: func(c *call) (int, error) {
				return then(c.member.cell.Store(c, c.val))(local(c.member.cell.Strong(c))(c.member.cell.Load()))
			},
			client:  func(c *call) (int, error) { return then(c.client.cell.Store(c, c.val))(remote(c.client.cell.Load(c))) },
			http:    requests(padding, "PUT cells/cell VALUE", "GET cells/cell"),
			command: sequence(command(done, "cell put", "cell", theValue), command(padding, "cell get", "cell"))},
		{name: "once get", want: note, script: script,
			member: func(c *call) (int, error) { return local(c.member.once.Strong(c))(c.member.once.Load()) },
			client: func(c *call) (int, error) { return remote(c.client.once.Load(c)) },
			http:   requests(padding, "GET onces/once")},

		{name: "lock and unlock", want: 1, script: script,
			member:  func(c *call) (int, error) { return c.release(c.member.lock.Acquire(c)) },
			client:  func(c *call) (int, error) { return c.release(c.client.lock.Acquire(c)) },
			http:    lease("locks/lock", "acquire?wait=25s", false),
			command: command(done, "lock", "lock", "true")},
		{name: "keyed lock and unlock", want: 1, script: script,
			member:  func(c *call) (int, error) { return c.release(c.member.keyedLock.Acquire(c, "x")) },
			client:  func(c *call) (int, error) { return c.release(c.client.keyedLock.Acquire(c, "x")) },
			http:    lease("keyedlocks/keyedlock", "acquire?wait=25s&key=x", false),
			command: command(done, "lock", "keyedlock", "--key=x", "true")},

		{name: "queue push and remove", want: note, script: script,
			member: func(c *call) (int, error) {
				return then(c.member.queue.Push(c, 0, "x", c.val))(previous(c.member.queue.Remove(c, "x")))
			},
			client: func(c *call) (int, error) {
				return then(c.client.queue.Push(c, 0, "x", c.val))(previous(c.client.queue.Remove(c, "x")))
			},
			http:    requests(padding, "PUT queues/queue?key=x VALUE", "DELETE queues/queue?key=x"),
			command: sequence(command(done, "queue put", "queue", "0", "x", theValue), command(padding, "queue delete", "queue", "x"))},
		{name: "queue list", want: all, script: script,
			member:  func(c *call) (int, error) { return count(c.member.queue.Strong(c), c.member.queue.Jobs()) },
			client:  func(c *call) (int, error) { return countRemote(c.client.queue.Jobs(c)) },
			http:    pages("queues/queue", "after"),
			command: command(lines, "queue get", "queue")},
		{name: "queue workers", want: in.messages, script: script,
			before: func(c *call) (int, error) { return done(c.member.jobs.Enqueue(c, jobSpecs(c.records[:c.messages])...)) },
			member: func(c *call) (int, error) { return pool(c, c.member.jobs.RunPool) },
			client: func(c *call) (int, error) { return pool(c, c.client.jobs.RunPool) },
			http:   poolOverHTTP("queues/jobs"),
			after: func(c *call) (int, error) {
				left, err := c.client.jobs.Len(c)
				return c.messages - left, err
			}},

		{name: "log append", want: 1, script: script,
			member:  func(c *call) (int, error) { return span(c.member.appended.Append(c, c.val)) },
			client:  func(c *call) (int, error) { return span(c.client.appended.Append(c, c.val)) },
			http:    requests(done, "POST logs/appended VALUE"),
			command: command(done, "log append", "appended", theValue)},
		{name: "log append, batches", want: all, script: script,
			before: func(c *call) (int, error) { return 0, c.member.appended.Trim(c, collections.Next()) },
			member: func(c *call) (int, error) { return appendBatches(c, c.member.appended.Append) },
			client: func(c *call) (int, error) { return appendBatches(c, c.client.appended.Append) },
			http: func(c *call) (int, error) {
				return sum(slices.Values(c.batches), func(batch []byte) (int, error) {
					r, err := c.ask("POST logs/appended/batch", batch)
					return r.Last - r.First + 1, err
				})
			},
			command: func(c *call) (int, error) {
				_, err := c.run(c.lines, "log append", "appended")
				return all, err
			},
			after: func(c *call) (int, error) { return c.client.appended.Len(c) }},
		{name: "log read", want: all, script: script,
			member: func(c *call) (int, error) {
				return countRemote(c.member.log.Read(c, collections.Oldest(), collections.Next()))
			},
			client: func(c *call) (int, error) {
				return countRemote(c.client.log.Read(c, collections.Oldest(), collections.Next()))
			},
			http:    pages("logs/log/items", "from"),
			command: command(lines, "log read", "log")},
		{name: "log cursor", want: all, script: script,
			before: func(c *call) (int, error) { return 0, c.member.log.Cursor("c").Seek(c, collections.Oldest()) },
			member: func(c *call) (int, error) { return cursor(c, c.member.log.Cursor("c")) },
			client: func(c *call) (int, error) { return cursor(c, c.client.log.Cursor("c")) },
			http:   cursorOverHTTP},
		{name: "log workers", want: in.messages, script: script,
			before: func(c *call) (int, error) { return 0, c.member.tasks.Workers("w").Seek(c, collections.Oldest()) },
			member: func(c *call) (int, error) { return pool(c, c.member.tasks.Workers("w").RunPool) },
			client: func(c *call) (int, error) { return pool(c, c.client.tasks.Workers("w").RunPool) },
			http:   poolOverHTTP("logs/tasks/workers/w")},

		// Streams and functions have no members. Their first column is two Go nodes.
		{name: "stream publish and receive", want: in.messages, script: script,
			minRuns: 3, // The first run connects the stream, and must not be the median.
			member: stream(func(c *call) (int, error) { return 1, c.producer.Send(c, many[0]) },
				func(c *call) (int, error) { return done(c.consumer.Recv(c)) }),
			http: stream(requests(done, "POST streams/http "+string(encode(many[0]))), func(c *call) (int, error) {
				defer context.AfterFunc(c, func() { c.subscriber.Close() })()
				_, _, err := c.subscriber.until("item")
				return 1, err
			}),
			command: streamByCommand},
		{name: "function call", want: note, script: script, member: callServed,
			http:    requests(padding, "POST functions/"+url.PathEscape(goMember)+" "+string(encode(in.value().Note))),
			command: command(padding, "call", goMember, in.value().Note)},
		{name: "function serve", want: note, member: callServed, http: callServed, script: callServed, command: callServed},
	}
}
