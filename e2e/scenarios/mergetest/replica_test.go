package mergetest

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// replica is a member of a group of any kind.
type replica interface {
	RecoveryPlan(context.Context) (groups.Plan, error)
	Recover(context.Context, groups.Plan) error
	Merge(ctx context.Context, history string, opts ...groups.MergeOption) error

	status() groups.Status
	// state returns the local state.
	state() state
	// write performs a write, and returns the key that it has written or received.
	write(context.Context, write) (key string, err error)
	// pad appends an entry to the log that changes nothing. A collection does not count it as a write.
	pad(context.Context) error
}

const groupName = "data"

func openReplica(net *mosaik.Network, k kind, name string, opts ...groups.Option) replica {
	group := collections.WithGroup(opts...)
	switch k {
	case kindMap:
		return mapReplica{must(collections.NewMap[string, string](net, name, group))}
	case kindList:
		return listReplica{must(collections.NewVec[string](net, name, group))}
	case kindQueue:
		return queueReplica{must(collections.NewPriorityQueue[int, string, int](net, name, group))}
	case kindLog:
		return logReplica{must(collections.NewLog[string](net, name, group))}
	default:
		newJournal := func() *journal { return new(journal) }
		return journalReplica{must(groups.Join(net, groups.OpenKey(name), newJournal, append(slices.Clone(opts), groups.WithName(name))...))}
	}
}

type mapReplica struct {
	*collections.Map[string, string]
}

func (r mapReplica) status() groups.Status { return r.Status().Group }

func (r mapReplica) state() (s state) {
	for key, value := range r.All() {
		s = append(s, item{key, value})
	}
	return s.sorted()
}

func (r mapReplica) write(ctx context.Context, w write) (_ string, err error) {
	switch w.action {
	case put:
		_, err = r.Put(ctx, w.key, w.value)
	case remove:
		_, err = r.Delete(ctx, w.key)
	default:
		_, err = r.Clear(ctx)
	}
	return w.key, err
}

func (r mapReplica) pad(ctx context.Context) error {
	_, err := r.CompareAndDelete(ctx, "absent", "absent")
	return err
}

type listReplica struct{ *collections.Vec[string] }

func (r listReplica) status() groups.Status { return r.Status().Group }

func (r listReplica) state() (s state) {
	for _, key := range r.All() {
		s = append(s, item{key: key})
	}
	return s
}

func (r listReplica) write(ctx context.Context, w write) (_ string, err error) {
	switch w.action {
	case put:
		_, err = r.PushBack(ctx, w.key)
	case transact:
		_, err = r.Tx(ctx, func(ctx context.Context, tx *collections.Vec[string]) error {
			_, err := tx.PushBack(ctx, w.key)
			return err
		})
	case pop:
		out, err := r.PopFront(ctx)
		return out.Value, err
	case removeAt:
		out, err := r.Remove(ctx, r.Len()/2)
		return out.Value, err
	default:
		_, err = r.Clear(ctx)
	}
	return w.key, err
}

func (r listReplica) pad(ctx context.Context) error {
	_, err := r.Remove(ctx, 1<<20)
	return err
}

type queueReplica struct {
	*collections.PriorityQueue[int, string, int]
}

func (r queueReplica) status() groups.Status { return r.Status().Group }

func (r queueReplica) state() (s state) {
	for job := range r.Jobs() {
		it := item{key: job.Entry.Key}
		if job.State != collections.JobReady {
			it.value = delivered
		}
		s = append(s, it)
	}
	return s.sorted()
}

func (r queueReplica) write(ctx context.Context, w write) (_ string, err error) {
	switch w.action {
	case put:
		_, err = r.Push(ctx, 0, w.key, 0)
	case remove:
		_, err = r.Remove(ctx, w.key)
	case pop:
		out, err := r.PopMax(ctx)
		return out.Value.Key, err
	case claim, complete:
		job, err := r.Take(ctx, time.Hour)
		if err != nil {
			return "", err
		}
		if w.action == complete {
			err = job.Done(ctx)
		}
		return job.Entry().Key, err
	default:
		_, err = r.Clear(ctx)
	}
	return w.key, err
}

func (r queueReplica) pad(ctx context.Context) error {
	_, err := r.SetPriority(ctx, "absent", 0)
	return err
}

type logReplica struct{ *collections.Log[string] }

func (r logReplica) status() groups.Status { return r.Status().Group }

func (r logReplica) state() (s state) {
	for it, err := range r.Read(context.Background(), collections.Oldest(), collections.Next()) {
		if err != nil {
			return nil
		}
		s = append(s, item{key: it.Value})
	}
	return s
}

func (r logReplica) write(ctx context.Context, w write) (string, error) {
	span, err := r.Append(ctx, w.key)
	if err == nil && w.action == trim {
		err = r.Trim(ctx, collections.AtOffset(span.First))
	}
	return w.key, err
}

func (r logReplica) pad(ctx context.Context) error { return r.Trim(ctx, collections.Oldest()) }

// journal is a state machine that records its commands, except for empty ones.
type journal struct{ keys []string }

func (*journal) Signature() id.ID { return id.Of("journal") }

func (j *journal) Apply(_ groups.ApplyContext, key string) []string {
	if key != "" {
		j.keys = append(j.keys, strings.Clone(key))
	}
	return nil
}

func (j *journal) Query(struct{}) []string { return slices.Clone(j.keys) }

func (j *journal) Snapshot() (groups.View, error) {
	data, err := json.Marshal(j.keys)
	return groups.BytesView(data), err
}

func (j *journal) Restore(r io.Reader) error {
	data, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, &j.keys)
}

type journalReplica struct {
	*groups.Group[string, struct{}, []string]
}

func (r journalReplica) status() groups.Status { return r.Status() }

func (r journalReplica) state() (s state) {
	result, err := r.Query(context.Background(), struct{}{}, groups.Weak)
	if err != nil {
		return nil
	}
	for _, key := range result.Value {
		s = append(s, item{key: key})
	}
	return s
}

func (r journalReplica) write(ctx context.Context, w write) (string, error) {
	_, err := r.Execute(ctx, w.key)
	return w.key, err
}

func (r journalReplica) pad(ctx context.Context) error {
	_, err := r.Execute(ctx, "")
	return err
}
