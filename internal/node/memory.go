package node

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
	"github.com/mosaik-go/mosaik/status"
)

// memoryService runs the memory budget of a node that has a limit, and reports its state.
type memoryService struct {
	node  *Node
	state atomic.Pointer[memory.State]
	stop  context.CancelFunc
	done  <-chan struct{}

	limit, capacity, full prometheus.Gauge
	used                  *prometheus.GaugeVec
}

// startMemoryService sets n.Memory.
func startMemoryService(n *Node) (*memoryService, error) {
	part := metric.New(n.Metrics, "memory", metric.Label(n.NetworkName, n.Network))
	s := &memoryService{
		node:     n,
		limit:    part.Gauge("limit_bytes", "Size at which the process would be killed."),
		capacity: part.Gauge("capacity_bytes", "Size of the data and the caches above which writes that add data are rejected."),
		full:     part.Gauge("full", "1 while writes that add data are rejected because the memory is full."),
		used:     part.GaugeVec("used_bytes", "Memory of the process by use: data, overhead, or a kind of cache.", "use"),
	}
	if err := part.Err(); err != nil {
		return nil, err
	}
	budget, first := memory.NewBudget(n.MemoryLimit)
	n.Memory = budget
	s.state.Store(&memory.State{Limit: first.Limit})
	s.report(first)
	ctx, cancel := context.WithCancel(context.Background())
	s.stop, s.done = cancel, chans.Go(func() { budget.Run(ctx, s.report) })
	return s, nil
}

// report publishes a state in the status, the metrics and the log.
func (s *memoryService) report(now memory.State) {
	before := s.state.Swap(&now)
	s.limit.Set(float64(now.Limit.Bytes))
	s.capacity.Set(float64(now.Capacity))
	s.used.WithLabelValues("data").Set(float64(now.Data))
	s.used.WithLabelValues("overhead").Set(float64(now.Overhead))
	for _, kinds := range []map[memory.Kind]int64{before.Caches, now.Caches} {
		for kind := range kinds {
			s.used.WithLabelValues(string(kind)).Set(float64(now.Caches[kind]))
		}
	}
	if now.Limit.Bytes != before.Limit.Bytes {
		s.node.Logger.Info("the memory limit has changed", "limit", now.Limit.Bytes, "previous", before.Limit.Bytes, "limited_by", now.Limit.Source())
	}
	for _, warning := range now.Warnings {
		if !slices.Contains(before.Warnings, warning) {
			s.node.Logger.Warn(warning)
		}
	}
	switch {
	case now.Rejecting && !before.Rejecting:
		s.full.Set(1)
		s.node.Logger.Warn("the memory is full: " + s.node.DescribeFullMemory())
	case !now.Rejecting && before.Rejecting:
		s.full.Set(0)
		s.node.Logger.Info("memory is available again; writes resume")
	}
}

// DescribeFullMemory explains why a node whose memory is full rejects writes.
func (n *Node) DescribeFullMemory() string {
	limit := n.Memory.Limit()
	until := "data is deleted"
	if n.RetainingBackups.Load() > 0 {
		until = "the running backup has finished or is canceled, because it keeps replaced and deleted values in memory"
	}
	return fmt.Sprintf("the process holds as much data as its memory limit of %d MiB (%s) allows; writes that add data are rejected until %s",
		limit.Bytes>>20, limit.Source(), until)
}

// Describe implements Service.
func (s *memoryService) Describe(out *status.Node) {
	now := s.state.Load()
	out.Memory = &status.Memory{
		LimitBytes: now.Limit.Bytes, Source: now.Limit.Source(), CapacityBytes: now.Capacity, DataBytes: now.Data,
		OverheadBytes: now.Overhead, CacheBytes: make(map[string]int64), Full: now.Rejecting,
	}
	for kind, size := range now.Caches {
		out.Memory.CacheBytes[string(kind)] = size
	}
	if now.Rejecting {
		reason.AddNote(out, status.CodeMemoryFull, "the memory is full: "+s.node.DescribeFullMemory())
	}
}

// Close implements Service.
func (s *memoryService) Close(context.Context) error {
	s.Kill()
	return nil
}

// Kill implements Service.
func (s *memoryService) Kill() {
	s.stop()
	<-s.done
}
