package exchange

import (
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// ReadStepMark serves replica.MarkOf.
type ReadStepMark struct {
	Delivery replica.Delivery
	Choice   uint64
	Stale    bool

	Mark    replica.StepMark
	Problem replica.Problem
}

func (*ReadStepMark) method() method { return methodStepMark }

func (x *ReadStepMark) request(c *wirefmt.Coder) {
	x.Delivery.Fields(c)
	c.Fixed64(&x.Choice)
	c.Bool(&x.Stale)
}

func (x *ReadStepMark) response(c *wirefmt.Coder) {
	x.Mark.Fields(c)
	wirefmt.Byte(c, &x.Problem)
}
