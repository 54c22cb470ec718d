//go:build linux

package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

// goDriver executes requests with client handles.
type goDriver struct {
	registers, counters *collections.MapClient[string, int64]
	jobs                *collections.PriorityQueueClient[int, string, int64]
	leader              *collections.LockClient
	accounts            *collections.KeyedLockClient
	leases              sync.Map // *collections.Lease by request ID

	mu  sync.Mutex // guards out
	out *json.Encoder
}

// runGoDriver serves the requests on standard input. The test kills the process.
func runGoDriver(peers string) error {
	ctx := context.Background()
	net, err := mosaik.New(ctx, network, mosaik.WithReach(mosaik.LAN), mosaik.WithPeers(strings.Split(peers, ",")...))
	if err != nil {
		return err
	}
	defer net.Close()
	d := &goDriver{out: json.NewEncoder(os.Stdout)}
	var errs [5]error
	d.registers, errs[0] = collections.NewMapClient[string, int64](net, "registers")
	d.counters, errs[1] = collections.NewMapClient[string, int64](net, "counters")
	d.jobs, errs[2] = collections.NewPriorityQueueClient[int, string, int64](net, "jobs")
	d.leader, errs[3] = collections.NewLockClient(net, "leader", collections.LeaseTime(30*time.Second))
	d.accounts, errs[4] = collections.NewKeyedLockClient(net, "accounts", collections.LeaseTime(30*time.Second))
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	go func() {
		err := d.jobs.RunPool(ctx, collections.Pool{Workers: 4}, func(_ context.Context, job *collections.Job[int, string, int64]) error {
			d.print(response{Value: job.Entry().Value})
			time.Sleep(20 * time.Millisecond)
			return nil
		})
		panic(fmt.Sprint("the pool has stopped: ", err))
	}()
	for in := json.NewDecoder(os.Stdin); ; {
		var r request
		if err := in.Decode(&r); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		go func() {
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			value, err := d.execute(ctx, r)
			if err != nil {
				d.print(response{ID: r.ID, Error: err.Error()})
				return
			}
			d.print(response{ID: r.ID, Value: value})
		}()
	}
}

func (d *goDriver) print(r response) {
	d.mu.Lock()
	defer d.mu.Unlock()
	_ = d.out.Encode(r) // fails only if the test has exited
}

func (d *goDriver) execute(ctx context.Context, r request) (value int64, err error) {
	var o collections.Outcome[int64]
	switch r.Op {
	case opGet:
		o.Value, _, err = d.registers.Get(ctx, r.Key)
	case opCount:
		o.Value, _, err = d.counters.Get(ctx, r.Key)
	case opPut:
		o, err = d.registers.Put(ctx, r.Key, r.Value)
	case opAdd:
		o, err = d.counters.Add(ctx, r.Key, 1)
	case opPush:
		o, err = d.jobs.Push(ctx, 0, fmt.Sprint(r.Value), r.Value)
	case opSwap:
		o, err = d.registers.CompareAndSwap(ctx, r.Key, r.Old, r.Value)
		if o.OK {
			return 1, err
		}
		return 0, err
	case opAcquire:
		var lease *collections.Lease
		if r.Key == "" {
			lease, err = d.leader.Acquire(ctx)
		} else {
			lease, err = d.accounts.Acquire(ctx, r.Key)
		}
		if err == nil {
			d.leases.Store(r.ID, lease)
			o.Value = int64(lease.Token())
		}
	case opRelease:
		lease, _ := d.leases.LoadAndDelete(r.Value)
		err = lease.(*collections.Lease).Release(ctx)
	}
	return o.Value, err
}
