//go:build linux

package faultrun

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/logcheck"
)

// logNode runs the workload of package logcheck on a node, if settings.Log is set.
type logNode struct {
	logcheck.Workload
	stopProducers context.CancelFunc
	produced      chan struct{} // closed when the producers have stopped
}

func (s *nodeSpec) startLog(ctx context.Context, net *mosaik.Network, emit func(reply)) (*logNode, error) {
	log, err := collections.NewLog[logcheck.Entry](net, "events", collections.WithGroup(s.options()...), collections.LeaseTime(leaseTime))
	if err != nil {
		return nil, err
	}
	bounded, err := collections.NewLog[logcheck.Entry](net, "bounded",
		append(logcheck.BoundedRetention(), collections.WithGroup(s.options()...), collections.LeaseTime(leaseTime))...)
	if err != nil {
		return nil, err
	}
	n := &logNode{produced: make(chan struct{}),
		Log: log, Bounded: bounded, Interval: 100 * time.Millisecond, Padding: 6 << 10, Clock: hostTime,
		Record: func(e logcheck.Event) { emit(reply{LogEvent: &e}) }}
	go n.Consume(ctx)
	ctx, n.stopProducers = context.WithCancel(ctx)
	go func() {
		defer close(n.produced)
		n.Produce(ctx)
	}()
	return n, nil
}

// drain stops the producers and returns the entries; see logcheck.Workload.Final.
func (n *logNode) drain(ctx context.Context) ([]logcheck.Entry, error) {
	n.stopProducers()
	<-n.produced
	return n.Final(ctx)
}
