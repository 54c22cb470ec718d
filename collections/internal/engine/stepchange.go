package engine

import (
	"errors"
	"fmt"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/metric"
	"github.com/mosaik-go/mosaik/internal/sentinel"
)

// This file reports the retries that steps cannot make safe, such as one that differs from the write that has the outcome.
// stepuses.go covers the writes of one attempt.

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
		monitorOf(c).countChangedStep(c, a.consumer(), call.name)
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

// maxChangedSteps limits the series of a node for changed steps, whose names may contain ids. Further steps are counted without a name.
const maxChangedSteps = 100

// countChangedStep counts a changed retry of a step to the target c.
func (m *sourceMonitor) countChangedStep(c *Collection, source, step string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changedSteps == nil {
		n := c.Local.Node
		part := metric.New(n.Metrics, "collections", metric.Label(n.NetworkName, n.Network))
		m.changedSteps = part.CounterVec("steps_changed_total", "Retries of a step that had another method or other keys than its first write.", "source", "step")
		m.namedSteps = make(map[[2]string]prometheus.Counter)
	}
	labels := [2]string{strings.ToValidUTF8(source, "?"), strings.ToValidUTF8(step, "?")}
	if m.namedSteps[labels] == nil && len(m.namedSteps) >= maxChangedSteps {
		labels[1] = ""
	}
	m.namedSteps[labels] = m.changedSteps.WithLabelValues(labels[:]...)
	m.namedSteps[labels].Inc()
}
