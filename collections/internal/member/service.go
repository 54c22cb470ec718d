package member

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// nodeService holds the state that all collections of a node share.
type nodeService struct {
	engine.ShutdownHooks
	metrics metric.Objects[instance]
	// aggregate is set if most collections share their series.
	aggregate bool
	clients   *client.Service

	groupsMu sync.Mutex // guards groups
	groups   map[id.ID]*instance
}

// serviceOf returns the service of a node. It is attached after the groups service, so it is closed first.
func serviceOf(net *mosaik.Network) (*nodeService, error) {
	clients, err := client.ServiceOf(node.Of(net))
	if err != nil {
		return nil, err
	}
	return node.Attach(node.Of(net), "collections", func(n *node.Node) (*nodeService, error) {
		part := metric.New(n.Metrics, "collections", metric.Label(n.NetworkName, n.Network))
		s := &nodeService{clients: clients, groups: make(map[id.ID]*instance), metrics: metric.Register(part, newMetricSet(part))}
		s.aggregate = n.AggregateMetrics
		if err := part.Err(); err != nil {
			return nil, fmt.Errorf("collections: %w", err)
		}
		clients.FindReplica.Store(new(s.hostFor))
		remote.Serve(n, func(group id.ID) *remote.Endpoint {
			if h := s.hostOf(group); h != nil {
				return h.endpoint
			}
			return nil
		})
		return s, nil
	})
}

// register adds a collection with an open handle to the node's status and metrics.
func (s *nodeService) register(i *instance, group id.ID) {
	s.groupsMu.Lock()
	defer s.groupsMu.Unlock()
	s.groups[group] = i
	key := metric.Key{Name: metric.Label(i.Kind.Name+" "+i.Name, group), ID: group.Short()}
	if s.aggregate && i.Kind != engine.KindQueue && i.Kind != engine.KindLog {
		key = metric.Key{Name: i.Kind.Name, ID: metric.AllID}
	}
	s.metrics.Add(key, i)
}

// unregister removes a collection from the node's status and metrics and stops its leaseRecorder, unless another handle has been
// opened in the meantime.
func (s *nodeService) unregister(i *instance, group id.ID) {
	s.groupsMu.Lock()
	defer s.groupsMu.Unlock()
	if len(i.handles()) > 0 {
		return
	}
	if s.groups[group] == i {
		delete(s.groups, group)
	}
	s.metrics.Remove(i)
	i.recorder.stop(i.grace.Load())
}

// Close implements node.Service. The node's clients release their locks and jobs first, because they may use its replicas.
func (s *nodeService) Close(ctx context.Context) error {
	s.groupsMu.Lock()
	for _, i := range s.groups {
		for _, c := range i.handles() {
			c.startClosing()
		}
	}
	s.groupsMu.Unlock()
	var closing sync.WaitGroup
	closing.Go(func() { _ = s.clients.ShutdownHooks.Close(ctx) })
	err := s.ShutdownHooks.Close(ctx)
	closing.Wait()
	s.groupsMu.Lock()
	for _, i := range s.groups {
		closing.Go(func() {
			i.stopServing()
			i.recorder.stop(i.grace.Load())
		})
	}
	s.groupsMu.Unlock()
	closing.Wait()
	return err
}

// Kill implements node.Service.
func (s *nodeService) Kill() {
	s.groupsMu.Lock()
	defer s.groupsMu.Unlock()
	for _, i := range s.groups {
		i.recorder.stop(nil)
	}
}

// Describe implements node.Service. It marks the groups that are collections.
func (s *nodeService) Describe(n *status.Node) {
	deadline := time.Now().Add(scrapeTimeout) // shared by all queues
	for g := range n.Groups {
		s.groupsMu.Lock()
		i := s.groups[n.Groups[g].ID]
		s.groupsMu.Unlock()
		if i == nil {
			continue
		}
		c := status.Collection{Kind: i.Kind.Name, Name: i.Name, Secret: i.secret, Tickets: i.tickets}
		if !c.Secret && !c.Tickets {
			c.Elements = int(i.metrics.elements.Get())
			if i.Kind == engine.KindQueue {
				// The minimum lets idle queues respond after a busy queue has used up the deadline.
				c.Jobs = i.jobSummary(max(time.Until(deadline), time.Millisecond))
			}
			if note := sourcesNote(int(i.sources.Get())); note != "" {
				reason.AddGroupNote(&n.Groups[g], status.CodeSourcesNearLimit, note)
			}
			if note := blockedNote(int(i.blockingDeadLetters.Get())); note != "" {
				reason.AddGroupNote(&n.Groups[g], status.CodeQueueBlocked, note)
			}
			if note := droppedNote(c.Jobs.Dropped); note != "" {
				reason.AddGroupNote(&n.Groups[g], status.CodeDeadLettersDropped, note)
			}
			if i.Kind == engine.KindLog {
				c.Log = i.logSummary(max(time.Until(deadline), time.Millisecond))
				if c.Log != nil {
					c.Elements = int(min(c.Log.Next-c.Log.Oldest, math.MaxInt))
				}
			}
		}
		if note := i.overloadNote(); note != "" {
			reason.AddGroupNote(&n.Groups[g], status.CodeOverloaded, note)
		}
		if note := i.graceNote(); note != "" && n.Groups[g].Online {
			reason.AddGroupNote(&n.Groups[g], status.CodeLockGracePeriod, note)
		}
		n.Groups[g].Collection = c
	}
}

// maxStatusError limits status.JobSummary.LastError, in bytes.
const maxStatusError = 256

// jobSummary summarizes the jobs of a queue. It returns the previous summary if the state machine stays busy for the
// timeout.
func (i *instance) jobSummary(timeout time.Duration) status.JobSummary {
	if s, ok := i.jobStats(timeout); ok {
		i.metrics.jobs.Store(&status.JobSummary{
			Managed: s.Managed, HoldsJobs: s.HoldsJobs, Paused: s.Paused, Ready: s.Ready, Delayed: s.Delayed, Taken: s.Taken, Failed: s.Failed,
			OldestReady: float64(s.OldestReady.Milliseconds()), Completed: s.Completed, FailedAttempts: s.FailedAttempts, Dropped: s.Dropped,
			ResultsDropped: s.ResultsDropped, BlockedSchedules: int(i.metrics.blockedSchedules.Load()),
			LastError: names.Line(names.ParseFailure(s.LastError).Message, maxStatusError), LastErrorAt: s.LastErrorAt,
		})
	}
	if latest := i.metrics.jobs.Load(); latest != nil {
		return *latest
	}
	return status.JobSummary{}
}
