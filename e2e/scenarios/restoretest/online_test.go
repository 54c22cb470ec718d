package restoretest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/rollback"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

const onlineItems = 20

var onlineKey = metastore.Key{Kind: "log", Name: "orders"}

func onlineItem(i int) string { return fmt.Sprint(i, strings.Repeat(".", 4<<10)) }

// onlineSteps lists the steps of a restore into running nodes in their order, each with a condition that shows its start.
var onlineSteps = []struct {
	name    string
	reached func(*onlineRun) bool
}{
	{"checking", func(*onlineRun) bool { return true }},
	{"loaded", func(r *onlineRun) bool { return r.group(r.node).Name != "" }},
	{"bootstrapped", func(r *onlineRun) bool { return r.group(r.node).Online }},
	{"defined", func(r *onlineRun) bool { return r.group(0).Name != "" }},
	{"fetching", func(r *onlineRun) bool { return r.group(0).History != "" }},
	{"fetched", func(r *onlineRun) bool { return r.group(0).Applied > 0 }},
	{"promoted", func(r *onlineRun) bool { return r.group(r.node).Voters > 1 }},
	{"joined", func(r *onlineRun) bool { return r.group(r.nodes - 1).Online }},
	{"leaving", func(r *onlineRun) bool { return r.group(r.node).Role != "leader" }},
	{"left", func(r *onlineRun) bool { return len(r.group(0).Members) == r.nodes }},
	{"committed", func(r *onlineRun) bool { exists, _ := r.store.Lookup(onlineKey); return exists }},
}

// interruptOnlineRestore cancels and kills a restore into running nodes at each step. The seed selects the number of nodes, the
// delays, and what the operator does next. Below the long tier, it also selects a sample of the runs.
func interruptOnlineRestore(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	for step := range onlineSteps {
		for i, fault := range []string{"cancel", "kill"} {
			nodes := []int{1, 3, 3}[random.IntN(3)]
			next := []string{"repeat", "repeat elsewhere", "wait", "delete"}[random.IntN(4)]
			if (seed+uint64(step+i))%tier.Pick[uint64](11, 2, 1) != 0 {
				continue
			}
			t.Run(fmt.Sprintf("%s when %s then %s", fault, onlineSteps[step].name, next), func(t *testing.T) {
				onlineSimulate(t, seed, func(l *onlineLab) {
					for range nodes {
						l.addNode(nodes, l.newStore())
					}
					l.interrupt(step, fault, next)
				})
			})
		}
	}
}

func (l *onlineLab) interrupt(step int, fault, next string) {
	r := l.start()
	r.await(onlineSteps[step].name)
	if fault == "kill" {
		l.Kill(r.node)
	}
	r.cancel()
	err := r.wait()
	if fault == "cancel" {
		if exists := l.exists(); exists != (err == nil) || errors.Is(err, metastore.ErrRestoreUnfinished) {
			l.t.Fatalf("the canceled restore returned %v, and the log exists: %v", err, exists)
		}
		l.checkBackup()
	}
	switch next {
	case "wait":
		time.Sleep(40 * time.Second) // the nodes give up after about 30 s
		l.checkBackup()
		if l.exists() {
			l.checkItems()
		}
	case "delete":
		l.delete()
		l.checkBackup()
	}
	if next == "repeat" {
		l.Restart(r.node)
		r = l.startOn(r.node, r.scratch)
	} else {
		r = l.start()
	}
	if err := r.wait(); err != nil && !strings.Contains(err.Error(), "exists; delete it first") {
		l.t.Fatal("the repeated restore failed:", err)
	}
	l.checkItems()
	l.checkBackup()
	l.delete()
	l.WaitFor("the name is free", func() bool { return l.group(0).Name == "" })
}

// onlineLab is a simulated network whose first nodes are storage nodes, with the backup of a log.
type onlineLab struct {
	*testnet.Sim
	t       *testing.T
	ctx     context.Context
	tasks   sync.WaitGroup
	saved   bytes.Buffer
	nodes   int
	store   *metastore.Store // of node 0
	closers []io.Closer
}

func onlineSimulate(t *testing.T, seed uint64, test func(*onlineLab)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l := &onlineLab{t: t, ctx: ctx}
		old := testnet.Simulated(t, 1, testnet.Seed(seed))
		log, err := collections.NewLog[string](old.Node(0), onlineKey.Name)
		l.check(err)
		for i := range onlineItems {
			_, err = log.Append(ctx, onlineItem(i))
			l.check(err)
		}
		_, err = log.Backup(ctx, &l.saved)
		l.check(err)
		old.Kill(0)
		l.Sim = testnet.Simulated(t, 0, testnet.Seed(seed), testnet.Links(testnet.Link{Delay: 10 * time.Millisecond, Jitter: 5 * time.Millisecond}))
		defer func() {
			cancel()
			for _, i := range l.Up() {
				l.Kill(i)
			}
			l.tasks.Wait()
			for _, store := range l.closers {
				l.check(store.Close())
			}
		}()
		test(l)
	})
}

func (l *onlineLab) check(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// timeout returns the context for one operation.
func (l *onlineLab) timeout() context.Context {
	ctx, cancel := context.WithTimeout(l.ctx, 3*time.Minute)
	l.t.Cleanup(cancel)
	return ctx
}

func (l *onlineLab) newStore() logstore.Store {
	store, err := pebble.Open(l.t.TempDir(), pebble.WithReserve(0))
	l.check(err)
	l.closers = append(l.closers, store)
	return store
}

func (l *onlineLab) addNode(members int, disk logstore.Store, opts ...mosaik.Option) {
	opts = append(opts, mosaik.WithTags(metastore.NodeTag), mosaik.WithStorage(disk))
	store, err := metastore.Open(l.Add(opts...), metastore.Options{Voter: true, Members: members})
	l.check(err)
	keeper, err := metastore.NewKeeper(store, metastore.KeeperConfig{})
	l.check(err)
	l.tasks.Go(func() {
		if err := keeper.Run(l.ctx); err != nil {
			l.t.Error(err)
		}
	})
	if l.nodes == 0 {
		l.store = store
	}
	l.nodes++
	if l.nodes == members { // gives backups a group to save
		l.DiscoverAll(l.ctx)
		_, err := store.Create(l.timeout(), metastore.Key{Kind: "lock", Name: "other"}, metastore.Config{})
		l.check(err)
	}
}

// group returns the log's group on a node. The result is zero if the node does not have it open.
func (l *onlineLab) group(node int) status.Group {
	all := l.Node(node).Status().Groups
	if i := slices.IndexFunc(all, func(g status.Group) bool { return g.Name == "log "+onlineKey.Name }); i >= 0 {
		return all[i]
	}
	return status.Group{}
}

func (l *onlineLab) exists() bool {
	l.t.Helper()
	_, err := l.store.Get(l.timeout(), onlineKey)
	if !errors.Is(err, metastore.ErrNotFound) {
		l.check(err)
	}
	return err == nil
}

func (l *onlineLab) delete() {
	l.t.Helper()
	_, err := l.store.Delete(l.timeout(), onlineKey)
	l.check(err)
}

func (l *onlineLab) checkBackup() {
	l.t.Helper()
	_, err := backup.Write(l.timeout(), l.Node(0), io.Discard)
	l.check(err)
}

func (l *onlineLab) client(node int) *collections.LogClient[string] {
	client, err := collections.NewLogClient[string](l.Node(node), onlineKey.Name)
	l.check(err)
	return client
}

// checkItems checks that each storage node serves exactly the items of the backup.
func (l *onlineLab) checkItems() {
	l.t.Helper()
	for node := range l.nodes {
		client, n := l.client(node), 0
		for item, err := range client.Read(l.timeout(), collections.Oldest(), collections.Next()) {
			l.check(err)
			if item.Value != onlineItem(n) {
				l.t.Fatalf("node %d has a wrong item at offset %d", node, n)
			}
			n++
		}
		l.check(client.Close())
		if n != onlineItems {
			l.t.Fatalf("node %d has %d items, want %d", node, n, onlineItems)
		}
	}
}

// onlineRun is one run of the restore command.
type onlineRun struct {
	*onlineLab
	node    int
	scratch logstore.Store
	cancel  context.CancelFunc
	result  chan error
	waited  []string // the progress messages; valid after wait
}

// start starts a restore with a new identity and scratch store.
func (l *onlineLab) start(adjust ...func(*metastore.Restore)) *onlineRun {
	l.Add(mosaik.WithTags(metastore.RestoreTag))
	return l.startOn(l.Len()-1, l.newStore(), adjust...)
}

func (l *onlineLab) startOn(node int, scratch logstore.Store, adjust ...func(*metastore.Restore)) *onlineRun {
	for i := range l.nodes { // the nodes finish fetching in their order
		l.SetLink(node, i, testnet.Link{Delay: 10 * time.Millisecond, Bandwidth: 200_000 / (i + 1)})
	}
	l.DiscoverAll(l.ctx)
	store, err := metastore.Open(l.Node(node), metastore.Options{})
	l.check(err)
	ctx, cancel := context.WithCancel(l.timeout())
	r := &onlineRun{onlineLab: l, node: node, scratch: scratch, cancel: cancel, result: make(chan error, 1)}
	restore := metastore.Restore{
		Key: onlineKey, Scratch: scratch, Timeout: 30 * time.Second,
		Waiting: func(text string) { r.waited = append(r.waited, text) },
		Load: func(group id.ID) error {
			_, err := bridge.Groups.Restore(ctx, scratch, group, rollback.Reader{Reader: bytes.NewReader(l.saved.Bytes())})
			return err
		},
	}
	for _, f := range adjust {
		f(&restore)
	}
	l.tasks.Go(func() {
		_, err := store.Restore(ctx, restore)
		r.result <- err
	})
	return r
}

// await waits until the restore has reached a step or has returned. It polls at the delay of one message.
func (r *onlineRun) await(name string) {
	for _, step := range onlineSteps {
		for len(r.result) == 0 && !step.reached(r) {
			time.Sleep(10 * time.Millisecond)
		}
		if step.name == name {
			return
		}
	}
}

// wait returns the result of the restore and closes its node. After a kill, the goroutine of the restore is left to end by itself,
// so that the next run starts before the storage nodes react.
func (r *onlineRun) wait() error {
	if !slices.Contains(r.Up(), r.node) {
		synctest.Wait()
		return nil
	}
	defer r.Close(r.node)
	return <-r.result
}
