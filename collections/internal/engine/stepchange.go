package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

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
}

func (e *changedStepError) Error() string {
	problem := "with another method; keep the method of a step in all versions of the program"
	if e.change == replica.OtherKeys {
		problem = "with other keys; name steps by a stable id instead of an index, and do not derive keys from clocks or random numbers"
	}
	return fmt.Sprintf("collections: not applied: an earlier attempt has used the step %q for a write to %q %s", e.step, e.target, problem)
}

func (*changedStepError) Unwrap() error { return fault.ErrStepReused }

// IsChangedStep reports whether err is the error of a retry that differs, after which the work must not be retried.
func IsChangedStep(err error) bool {
	_, ok := errors.AsType[*changedStepError](err)
	return ok
}

// checkChange is called with the difference between the call and the first write with its step, whose outcome c has returned. It
// returns an error if the call and its attempt must fail.
func (call *stepCall) checkChange(c *Collection, change replica.StepChange) error {
	if change == replica.SameStep {
		return nil
	}
	monitorOf(c).changedSteps.inc(c, call.attempt.consumer())
	return sentinel.Invalid(&changedStepError{call.name, c.Name, change})
}

// stepCounter counts the changed steps of a node by source. It omits the names of steps, which may contain the ids of users, because
// /metrics needs no token. The zero value is ready to use, and it is safe for concurrent use.
type stepCounter struct {
	once sync.Once
	vec  *prometheus.CounterVec
}

// inc counts a step. The first call registers the metric with the node of c.
func (m *stepCounter) inc(c *Collection, source string) {
	m.once.Do(func() {
		n := c.Local.Node
		m.vec = metric.New(n.Metrics, "collections", metric.Label(n.NetworkName, n.Network)).CounterVec(
			"steps_changed_total", "Retries of a step that had another method or other keys than its first write.", "source")
	})
	m.vec.WithLabelValues(strings.ToValidUTF8(source, "?")).Inc()
}
