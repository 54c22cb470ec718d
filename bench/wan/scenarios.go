package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
)

var (
	leaderWrite     = row{"write at the leader", "ms"}
	followerWrite   = row{"write at a follower", "ms"}
	leaderRead      = row{"strong read at the leader", "ms"}
	followerRead    = row{"strong read at a follower", "ms"}
	failover        = row{"failover", "ms"}
	streamRate      = row{"stream", "Mbit/s"}
	smallCalls      = row{"p99 of calls beside the stream", "ms"}
	replayRate      = row{"replay of a log", "Mbit/s"}
	logWorkerRate   = row{fmt.Sprint(poolSize, " workers of a log"), "items/s"}
	queueWorkerRate = row{fmt.Sprint(poolSize, " workers of a queue"), "jobs/s"}
	cursorRate      = row{fmt.Sprint("cursor with batches of ", cursorBatch), "items/s"}
)

// results holds the values that one lab has measured.
type results map[row]float64

// measure stores the result of a command in a row, unless the system does not support the command.
func (r results) measure(row row, p *process, c command) error {
	value, err := p.ask(c)
	if err == nil && value != unsupported {
		r[row] = value
	}
	return err
}

// scenario measures several rows in one lab.
type scenario struct {
	rows       []row
	role       role // a system takes part if it has this role
	concurrent bool // the nodes mostly wait, so the labs of a round can share the CPUs
	run        func(context.Context, *lab) (results, error)
}

var scenarios = []scenario{
	{[]row{leaderWrite, followerWrite, leaderRead, followerRead, failover}, voter, true, runCluster},
	{[]row{streamRate, smallCalls}, consumer, false, runStream},
	transferScenario(replayRate, logServer, logReader, measureRate),
	transferScenario(logWorkerRate, logServer, logWorkers, countItems),
	transferScenario(queueWorkerRate, queueServer, queueWorkers, countItems),
	transferScenario(cursorRate, logServer, logCursor, countItems),
}

// runCluster measures the calls of one caller with a voter at each site, and then disconnects the leader's site. All
// links are equal, so any site may have the leader.
func runCluster(ctx context.Context, l *lab) (results, error) {
	var voters [sites]*process
	for site := range voters {
		var err error
		if voters[site], err = l.start(ctx, site, voter); err != nil {
			return nil, err
		}
	}
	err := harness.Concurrently(sites, func(site int) error {
		_, err := voters[site].ask(awaitWrite)
		return err
	})
	if err != nil {
		return nil, err
	}
	site, err := leaderSite(voters)
	if err != nil {
		return nil, err
	}
	leader, followers := voters[site], []*process{voters[(site+1)%sites], voters[(site+2)%sites]}
	r := make(results)
	err = errors.Join(
		r.measure(leaderWrite, leader, timeWrites), r.measure(followerWrite, followers[0], timeWrites),
		r.measure(leaderRead, leader, timeReads), r.measure(followerRead, followers[0], timeReads))
	if err != nil {
		return nil, err
	}
	if now, err := leaderSite(voters); err != nil || now != site {
		return nil, errors.Join(errors.New("the leader has changed during the measurement"), err)
	}
	if err := l.wan.Disconnect(site); err != nil {
		return r, err
	}
	took, err := firstWrite(followers)
	if err == nil {
		r[failover] = milliseconds(took)
	}
	return r, err
}

func leaderSite(voters [sites]*process) (int, error) {
	for site, p := range voters {
		if leads, err := p.ask(checkLeader); err != nil || leads == 1 {
			return site, err
		}
	}
	return 0, errors.New("the cluster has no leader")
}

// firstWrite returns the time until a write succeeds at any of the voters. It returns when all of them accept writes.
func firstWrite(voters []*process) (took time.Duration, err error) {
	var first sync.Once
	start := time.Now()
	err = harness.Concurrently(len(voters), func(i int) error {
		_, err := voters[i].ask(awaitWrite)
		first.Do(func() { took = time.Since(start) })
		return err
	})
	return took, err
}

func runStream(ctx context.Context, l *lab) (results, error) {
	receiver, err := startTransfer(ctx, l, producer, consumer)
	if err != nil {
		return nil, err
	}
	r := make(results)
	return r, errors.Join(r.measure(streamRate, receiver, measureRate), r.measure(smallCalls, receiver, timeCalls))
}

// transferScenario measures one row with a command to the receiver of a transfer.
func transferScenario(measured row, sender, receiver role, c command) scenario {
	return scenario{rows: []row{measured}, role: receiver, run: func(ctx context.Context, l *lab) (results, error) {
		p, err := startTransfer(ctx, l, sender, receiver)
		if err != nil {
			return nil, err
		}
		r := make(results)
		return r, r.measure(measured, p, c)
	}}
}

// startTransfer starts a sender at site 0 and then a receiver at site 1, which it returns.
func startTransfer(ctx context.Context, l *lab, sender, receiver role) (*process, error) {
	p, err := l.start(ctx, 0, sender)
	if err != nil {
		return nil, err
	}
	if _, err := p.ask(awaitStart); err != nil {
		return nil, err
	}
	return l.start(ctx, 1, receiver)
}
