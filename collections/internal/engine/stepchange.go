package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// This file reports the writes that steps cannot make safe, such as a retry that differs from the write that has the outcome.
// stepuses.go decides which writes one attempt may make.

// changedStepError is the ErrStepReused of such a retry.
type changedStepError struct {
	step, target string
	change       replica.StepChange
	strict       bool
}

func (e *changedStepError) Error() string {
	problem := "with another method; keep the method of a step in all versions of the program"
	if e.change == replica.OtherKeys {
		problem = "with other keys; name steps by a stable id instead of an index, and do not derive keys from clocks or random numbers"
	}
	return fmt.Sprintf("collections: not applied: an earlier attempt has used the step %q for a write to %q %s", e.step, e.target, problem)
}

func (*changedStepError) Unwrap() error { return fault.ErrStepReused }

// ViolatesStrictSteps reports whether err is the error of a changed step with StrictSteps, after which the work must not be retried.
func ViolatesStrictSteps(err error) bool {
	e, ok := errors.AsType[*changedStepError](err)
	return ok && e.strict
}

// checkChange is called with the difference between the call and the first write with its step, whose outcome c has returned. It
// returns an error if the call and its attempt must fail.
func (call *stepCall) checkChange(c *Collection, change replica.StepChange) error {
	if change == replica.SameStep {
		return nil
	}
	a := call.attempt
	first := !call.changed.Swap(true)
	if first {
		monitorOf(c).changedSteps.inc(c, a.consumer(),
			"steps_changed_total", "Retries of a step that had another method or other keys than its first write.")
	}
	if change == replica.OtherMethod || a.Strict {
		return sentinel.Invalid(&changedStepError{call.name, c.Name, change, a.Strict})
	}
	a.changedKeys.Store(true)
	if first {
		c.NewLogger().Warn("the retry of a step has other keys than its first write, and was not applied; "+
			"if that is not intended, name steps by a stable id and use StrictSteps", "source", a.consumer(), "job", a.work(), "step", call.name)
	}
	return nil
}

// reportRepetition logs and counts a call that repeats a write of its own attempt to c. The handler may have intended two writes.
func (call *stepCall) reportRepetition(c *Collection) {
	a := call.attempt
	a.CountRepetition()
	c.NewLogger().Warn("an attempt has repeated a step with an equal write, which is applied only once; "+
		"if that is not intended, give each write its own name and use StrictSteps", "source", a.consumer(), "job", a.work(), "step", call.name)
}

// CountRepetition implements clientopt.Attempt.
func (a *Attempt) CountRepetition() {
	monitorOf(a.Source).repeatedSteps.inc(a.Source, a.consumer(),
		"steps_repeated_total", "Steps that one attempt has used for several equal writes.")
}

// ChangedKeys implements clientopt.Attempt.
func (a *Attempt) ChangedKeys() bool { return a.changedKeys.Load() }

// work describes the job, item or batch of an attempt that has made a step.
func (a *Attempt) work() string {
	switch unit := a.mark.Unit; {
	case a.Source.Kind != KindLog:
		return a.Source.KeyText(a.Delivery.Claim.Key)
	case unit.First == unit.Last:
		return fmt.Sprintf("offset %d", unit.First)
	default:
		return fmt.Sprintf("offsets %d to %d", unit.First, unit.Last)
	}
}

// WarnAboutExport logs a warning if an export of a queue with a status loses the steps of dead letters.
func (c *Collection) WarnAboutExport(s *exchange.Status) {
	if s.Steps && s.Jobs.Failed > 0 {
		c.NewLogger().Warn("an export does not identify jobs for their steps, so an imported dead letter will repeat the steps that it has made; "+
			"retry it in this queue, or use a backup", "dead_letters", s.Jobs.Failed)
	}
}

// stepCounter is a metric of a node by source. It omits the names of steps, which may contain the ids of users, because
// /metrics needs no token. The zero value is ready to use, and it is safe for concurrent use.
type stepCounter struct {
	once sync.Once
	vec  *prometheus.CounterVec
}

// inc counts a step. The first call registers the metric with the node of c, using name and help.
func (m *stepCounter) inc(c *Collection, source, name, help string) {
	m.once.Do(func() {
		n := c.Local.Node
		m.vec = metric.New(n.Metrics, "collections", metric.Label(n.NetworkName, n.Network)).CounterVec(name, help, "source")
	})
	m.vec.WithLabelValues(strings.ToValidUTF8(source, "?")).Inc()
}
