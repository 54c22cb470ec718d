package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/mosaikcluster"
	"github.com/mosaik-go/mosaik/bench/nodes"
	"github.com/mosaik-go/mosaik/bench/server"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/web"
)

const (
	workers   = 16       // concurrent handlers of a pool, and concurrent updaters of a key
	batchSize = 1000     // items of an append or of a cursor's batch
	changes   = 10       // writes that a watcher waits for, and updates by each updater
	pad       = "~"      // fills the note of the value, and appears nowhere else
	city      = "Lisbon" // appears once in each record
	firstKey  = "k00000000"
)

type input struct {
	name                     string
	elements, messages, note int
}

// The large value fits into an argument of a command, for which Linux allows 128 KiB.
var inputs = []input{{"small", 1000, 100, 25}, {"large", 100_000, 2000, 100_000}}

type record struct {
	ID     string `json:"id"`
	Name   string `json:"name"`
	City   string `json:"city"`
	Amount int    `json:"amount"`
	Note   string `json:"note"`
}

func element(i int) record {
	return record{ID: fmt.Sprintf("k%08d", i), Name: fmt.Sprint("customer ", i), City: city, Amount: 7 * i}
}

func elements(n int) []record {
	all := make([]record, n)
	for i := range all {
		all[i] = element(i)
	}
	return all
}

// value returns what single reads and writes use. It is also the first element of the map and of the vec.
func (in input) value() record {
	r := element(0)
	r.Note = strings.Repeat(pad, in.note)
	return r
}

// many has the entries of a read or a write of several keys.
var many = elements(101)[1:]

func manyKeys() []string { return slices.Sorted(maps.Keys(byID(many))) }

func byID(records []record) map[string]record {
	m := map[string]record{}
	for _, r := range records {
		m[r.ID] = r
	}
	return m
}

// replica is a member's handle of any collection.
type replica interface {
	Backup(context.Context, io.Writer) (collections.Version, error)
	Status() collections.Status
}

// member has the replicas of one node.
type member struct {
	m, imported   *collections.Map[string, record]
	counters      *collections.Map[string, int]
	set           *collections.Set[string]
	vec           *collections.Vec[record]
	cell          *collections.Cell[record]
	once          *collections.Once[record]
	queue, jobs   *collections.PriorityQueue[int64, string, record]
	log, appended *collections.Log[record]
	tasks         *collections.Log[record]
	lock          *collections.Lock
	keyedLock     *collections.KeyedLock
}

// client has the same collections as member.
type client struct {
	m, imported   *collections.MapClient[string, record]
	counters      *collections.MapClient[string, int]
	set           *collections.SetClient[string]
	vec           *collections.VecClient[record]
	cell          *collections.CellClient[record]
	once          *collections.OnceClient[record]
	queue, jobs   *collections.PriorityQueueClient[int64, string, record]
	log, appended *collections.LogClient[record]
	tasks         *collections.LogClient[record]
	lock          *collections.LockClient
	keyedLock     *collections.KeyedLockClient
}

// fixture is the network of the sweep. Its data is ready before the runs, so that they do not time its creation.
type fixture struct {
	member   member // the leader
	client   client
	replicas []replica // of the leader

	val      record
	valJSON  []byte
	records  []record
	exported []byte   // the map
	batches  [][]byte // the records, as JSON arrays
	lines    []byte   // the records, as JSON Lines

	producer   *streams.Producer[record]
	consumer   *streams.Consumer[record]
	subscriber events
	callers    map[string]*functions.Caller[string, string] // by the interface that serves the function
}

// opener opens the collections of a node, and keeps the errors.
type opener struct {
	net      *mosaik.Network
	opts     []collections.Option
	replicas []replica
	err      error
}

func open[T any](o *opener, name string, f func(*mosaik.Network, string, ...collections.Option) (T, error), opts ...collections.Option) T {
	handle, err := f(o.net, name, append(opts, o.opts...)...)
	o.err = errors.Join(o.err, err)
	if r, ok := any(handle).(replica); ok {
		o.replicas = append(o.replicas, r)
	}
	return handle
}

func openMember(o *opener) member {
	json := collections.JSONValues()
	return member{
		open(o, "map", collections.NewMap[string, record], json), open(o, "imported", collections.NewMap[string, record], json),
		open(o, "counters", collections.NewMap[string, int]), open(o, "set", collections.NewSet[string]),
		open(o, "vec", collections.NewVec[record], json), open(o, "cell", collections.NewCell[record], json),
		open(o, "once", collections.NewOnce[record], json),
		open(o, "queue", collections.NewPriorityQueue[int64, string, record], json),
		open(o, "jobs", collections.NewPriorityQueue[int64, string, record], json),
		open(o, "log", collections.NewLog[record], json), open(o, "appended", collections.NewLog[record], json),
		open(o, "tasks", collections.NewLog[record], json),
		open(o, "lock", collections.NewLock), open(o, "keyedlock", collections.NewKeyedLock),
	}
}

func openClient(o *opener) client {
	json := collections.JSONValues()
	return client{
		open(o, "map", collections.NewMapClient[string, record], json), open(o, "imported", collections.NewMapClient[string, record], json),
		open(o, "counters", collections.NewMapClient[string, int]), open(o, "set", collections.NewSetClient[string]),
		open(o, "vec", collections.NewVecClient[record], json), open(o, "cell", collections.NewCellClient[record], json),
		open(o, "once", collections.NewOnceClient[record], json),
		open(o, "queue", collections.NewPriorityQueueClient[int64, string, record], json),
		open(o, "jobs", collections.NewPriorityQueueClient[int64, string, record], json),
		open(o, "log", collections.NewLogClient[record], json), open(o, "appended", collections.NewLogClient[record], json),
		open(o, "tasks", collections.NewLogClient[record], json),
		open(o, "lock", collections.NewLockClient), open(o, "keyedlock", collections.NewKeyedLockClient),
	}
}

// startFixture starts the nodes, the HTTP server, the drivers and the functions, and fills the collections.
func startFixture(ctx context.Context, c *harness.Cleanup, in input) (*target, *fixture, error) {
	dir, err := c.TempDir()
	if err != nil {
		return nil, nil, err
	}
	os.Setenv("MOSAIK_REGISTRY", filepath.Join(dir, "registry"))
	var f fixture
	var nets []*mosaik.Network
	for i := range 3 {
		net, err := nodes.Start(ctx, c, network, filepath.Join(dir, fmt.Sprint(i)), mosaik.WithTags(fmt.Sprint("node", i)))
		if err != nil {
			return nil, nil, err
		}
		o := opener{net: net, opts: []collections.Option{collections.ExpectMembers(3), collections.WithGroup(groups.PreferLeader("node0"))}}
		if m := openMember(&o); i == 0 {
			f.member, f.replicas = m, o.replicas
		}
		if o.err != nil {
			return nil, nil, o.err
		}
		nets = append(nets, net)
	}
	var o opener
	if o.net, err = nodes.Start(ctx, c, network, ""); err != nil {
		return nil, nil, err
	}
	f.client = openClient(&o)
	api := httptest.NewServer(web.Handler(nets[0], web.Token(mosaikcluster.Token), web.Backups()))
	c.Add(func() {
		api.Config.Close() // Close alone would wait for the subscribers.
		api.Close()
	})
	t := &target{input: in, url: api.URL, env: mosaikcluster.Env(dir)}

	setup, cancel := context.WithTimeout(ctx, cellTimeout)
	defer cancel()
	return t, &f, errors.Join(o.err, f.awaitLeader(setup), f.fill(setup, in), f.startMessaging(ctx, c, t, nets), t.startDrivers(c))
}

func (f *fixture) awaitLeader(ctx context.Context) error {
	return server.Poll(ctx, func() error {
		for _, r := range f.replicas {
			if s := r.Status().Group; s.Role != groups.Leader || s.Voters < 3 {
				return errors.New("the first node does not lead all collections")
			}
		}
		return nil
	})
}

func (f *fixture) fill(ctx context.Context, in input) (err error) {
	f.val, f.records, f.lines = in.value(), elements(in.elements), jsonLines(in.elements)
	f.valJSON = encode(f.val)
	keep := func(_ any, e error) { err = errors.Join(err, e) }
	m := f.member
	for batch := range slices.Chunk(f.records, batchSize) {
		f.batches = append(f.batches, encode(batch))
		keep(m.m.PutAll(ctx, maps.All(byID(batch))))
		keep(m.set.AddAll(ctx, slices.Collect(maps.Keys(byID(batch)))...))
		keep(m.vec.Extend(ctx, batch...))
		keep(m.queue.Enqueue(ctx, jobSpecs(batch)...))
		keep(m.log.Append(ctx, batch...))
	}
	keep(m.tasks.Append(ctx, f.records[:in.messages]...))
	keep(m.m.Put(ctx, firstKey, f.val))
	keep(m.vec.Set(ctx, 0, f.val))
	keep(m.cell.Store(ctx, f.val))
	keep(m.once.Store(ctx, f.val))
	var exported bytes.Buffer
	keep(nil, m.m.Export(ctx, &exported))
	f.exported = exported.Bytes()
	return err
}

func jobSpecs(records []record) (jobs []collections.JobSpec[int64, string, record]) {
	for _, r := range records {
		jobs = append(jobs, collections.JobSpec[int64, string, record]{Key: r.ID, Value: r})
	}
	return jobs
}

// startMessaging opens the streams, and serves an echo function through each interface except the drivers.
func (f *fixture) startMessaging(ctx context.Context, c *harness.Cleanup, t *target, nets []*mosaik.Network) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	var errs [5]error
	f.producer, errs[0] = streams.Produce[record](nets[0], streams.Named("go"))
	f.consumer, errs[1] = streams.Consume[record](nets[1], streams.Named("go"))
	f.subscriber, errs[2] = t.follow(ctx, "of=streams/http")
	_, errs[3] = functions.Serve(nets[1], goMember, func(_ context.Context, s string) (string, error) { return s, nil })
	errs[4] = server.Start(ctx, t.command(context.Background(), "serve", viaCommand, "--", "cat"), nil, c.Add, func(context.Context) error { return nil })
	go serveOverHTTP(&call{Context: ctx, target: t})
	c.Add(cancel)
	f.callers = map[string]*functions.Caller[string, string]{}
	for _, via := range interfaces {
		if f.callers[via], err = functions.NewCaller[string, string](nets[2], via); err != nil {
			return err
		}
	}
	return errors.Join(errs[:]...)
}

// serveOverHTTP returns at the first error. The calls of its function then fail.
func serveOverHTTP(c *call) {
	for {
		r, err := c.ask("POST functions/"+overHTTP+"/take?wait=25s", nil)
		if r.ID != "" {
			_, err = c.http("POST functions/"+overHTTP+"/calls/"+r.ID+"/result", fmt.Appendf(nil, `{"value":%s}`, r.Argument))
		}
		if err != nil {
			return
		}
	}
}
