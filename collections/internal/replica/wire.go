package replica

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// This file defines how parts of a replica are sent to clients.

// Fields implements [wirefmt.Message].
func (s *Schema) Fields(c *wirefmt.Coder) {
	if !c.Writes() {
		*s = Schema{}
	}
	s.fields(c)
}

// Fields implements [wirefmt.Message].
func (x *Change) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &x.Version)
	wirefmt.Byte(c, &x.Kind)
	if x.Kind > ChangeRemoved {
		c.Fail("invalid kind of change %d", x.Kind)
	}
	for _, text := range []*string{&x.Key, &x.Priority, &x.OldPriority} {
		c.Text(text, maxTextSize)
	}
	wirefmt.Int(c, &x.Index, math.MaxInt)
	x.New.fields(c)
	x.Old.fields(c)
}

// Fields implements [wirefmt.Message]. It omits the expiry.
func (r *Row) Fields(c *wirefmt.Coder) {
	c.Text(&r.Key, maxTextSize)
	c.Text(&r.Priority, maxTextSize)
	r.Value.fields(c)
}

// Fields implements [wirefmt.Message]. It omits what only the worker of a job may know.
func (r *JobRow) Fields(c *wirefmt.Coder) {
	r.Row.Fields(c)
	wirefmt.Byte(c, &r.Job.State)
	if r.Job.State >= numJobStates {
		c.Fail("invalid job state %d", r.Job.State)
	}
	wirefmt.Uint(c, &r.Job.Attempts)
	timeField(c, &r.Job.Until)
	timeField(c, &r.Job.Since)
	timeField(c, &r.Origin.EnqueuedAt)
	c.Text(&r.Job.Worker, maxTextSize)
	c.Text(&r.Job.LastError, maxTextSize)
}
