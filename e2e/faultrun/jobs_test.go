//go:build linux

package faultrun

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// Operations on the job queue. A job is identified by its value.
const (
	opClaimJob    = iota + 150 // returns the job and its attempt number
	opCompleteJob              // completes job Old
	opReleaseJob               // releases job Old with a delay of New milliseconds
)

// jobLease is the duration of a job's lease.
const jobLease = 2 * time.Second

type job = collections.Job[int64, int64, int64]

func (cs *collectionSet) doJobs(ctx context.Context, c command) (response, groups.Index, error) {
	switch c.Op {
	case opPushLast:
		return valueResult(cs.jobs.Push(ctx, c.Old, c.New, c.New))
	case opClaimJob:
		j, err := cs.jobs.Take(ctx, jobLease)
		if err != nil {
			return response{}, 0, err
		}
		cs.claimed.Store(j.Entry().Value, j)
		return response{Value: j.Entry().Value, Other: int64(j.Attempt())}, 0, nil
	}
	j, ok := cs.claimed.LoadAndDelete(c.Old)
	if !ok {
		return response{}, 0, errInvalidRequest
	}
	if c.Op == opCompleteJob {
		return response{}, 0, j.(*job).Done(ctx)
	}
	return response{}, 0, j.(*job).Return(ctx, time.Duration(c.New)*time.Millisecond)
}

// useJobs pushes a job, claims a job, holds it for a random time, and completes or releases it unless the process dies
// first. Pushing first ensures that there is a job for every waiting client.
func (w *workload) useJobs(ctx context.Context, client int, p *process, number uint64, rng *rand.Rand) {
	cmdID := commandID(client, p, number)
	q := request{Kind: "do", Group: collJobs, Timeout: 5 * time.Second, Command: command{ID: cmdID, Op: opPushLast, New: int64(cmdID), Old: rng.Int64N(3)}}
	if o := w.call(client, p, q); o.Outcome != outcomeOK {
		return
	}
	q.Command = command{ID: cmdID, Op: opClaimJob}
	o := w.call(client, p, q)
	if o.Outcome != outcomeOK {
		return
	}
	select {
	case <-time.After(time.Duration(rng.ExpFloat64() * float64(jobLease) / 4)):
	case <-ctx.Done():
	}
	q.Command.Op, q.Command.Old = opCompleteJob, o.Value
	if rng.IntN(5) == 0 {
		q.Command.Op, q.Command.New = opReleaseJob, rng.Int64N(500)
	}
	o = w.call(client, p, q)
	if o.Outcome == outcomeOK || !p.wasShutDown() {
		return
	}
	back := *o // a graceful shutdown may have released the job
	back.Command.Op, back.Outcome = opReleaseJob, outcomeUnknown
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history = append(w.history, &back)
}

// wasShutDown reports whether the timeline records a graceful shutdown of the process. A node releases its jobs when it
// shuts down.
func (p *process) wasShutDown() bool {
	text, err := os.ReadFile(filepath.Join(p.n.c.artifactDir, "timeline.txt"))
	if err != nil {
		return false
	}
	_, life, _ := strings.Cut(string(text), fmt.Sprintf(" node %d starts, incarnation %d\n", p.n.index, p.incarnation))
	life, _, _ = strings.Cut(life, fmt.Sprintf(" node %d starts, ", p.n.index))
	return strings.Contains(life, fmt.Sprintf(" node %d shuts down\n", p.n.index))
}

// checkJobs verifies that no job is lost, completed twice, claimed after its completion, or held by two workers at
// once.
func (r *checkResult) checkJobs(name string, history []*op, final *groupState) {
	type life struct {
		pushed, ended *op
		perhaps       bool // a completion has an unknown outcome
		takes         []*op
		returned      map[int]bool // clients that may have released the job
	}
	all := make(map[int64]*life)
	of := func(value int64) *life {
		if all[value] == nil {
			all[value] = &life{returned: make(map[int]bool)}
		}
		return all[value]
	}
	for _, o := range history {
		switch o.Command.Op {
		case opPushLast:
			of(o.Command.New).pushed = o
		case opClaimJob:
			if o.Outcome == outcomeOK {
				l := of(o.Value)
				l.takes = append(l.takes, o)
			}
		case opCompleteJob:
			l := of(o.Command.Old)
			l.perhaps = l.perhaps || o.Outcome == outcomeUnknown
			if o.Outcome == outcomeOK {
				if l.ended != nil {
					r.violate(&r.duplicated, "%s: %+v and %+v completed the same job", name, *l.ended, *o)
				}
				l.ended = o
			}
		case opReleaseJob:
			if o.Outcome != outcomeNotApplied {
				of(o.Command.Old).returned[o.Client] = true
			}
		}
	}
	for value, l := range all {
		if l.pushed == nil {
			r.violate(&r.neverSent, "%s: a worker claimed job %d, which was never pushed", name, value)
			continue
		}
		if l.pushed.Outcome == outcomeOK && l.ended == nil && !l.perhaps && !slices.Contains(final.Log, uint64(value)) {
			r.violate(&r.lost, "%s: the job pushed by %+v is missing but was never completed", name, *l.pushed)
		}
		slices.SortFunc(l.takes, func(a, b *op) int { return int(a.Other - b.Other) })
		for i, o := range l.takes {
			if l.ended != nil && o.Start > l.ended.End {
				r.violate(&r.duplicated, "%s: %+v claimed a job that %+v had completed", name, *o, *l.ended)
			}
			if i == 0 || l.returned[l.takes[i-1].Client] {
				continue
			}
			if before := l.takes[i-1]; o.End-before.Start < jobLease-jobLease/20 {
				r.violate(&r.wrongResult, "%s: %+v claimed a job that %+v still held", name, *o, *before)
			}
		}
	}
}

// backupAll writes a backup of each collection to dir.
func (cs *collectionSet) backupAll(ctx context.Context, dir string) error {
	var errs []error
	for i, c := range cs.handles() {
		errs = append(errs, writeFile(backupFile(dir, i), func(f io.Writer) error {
			_, err := c.Backup(ctx, f)
			return err
		}))
	}
	return errors.Join(errs...)
}
