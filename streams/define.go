package streams

import (
	"context"

	"github.com/mosaik-go/mosaik"
)

// Def is the declaration of a stream. It is usually stored in a package variable that producers and consumers share.
//
//	var Prices = streams.Define[Price]("prices",
//		streams.OnLag(streams.DropOldest),                       // for producers
//		streams.WhenConsuming(streams.Require(trusted)))         // producers must be trusted
//
// Each side ignores the options that are only valid for the other side. Options that are valid for both sides apply to
// both, unless they are wrapped in [WhenProducing] or [WhenConsuming]. Invalid options are reported when the definition
// is used.
type Def[T any] struct {
	name string
	opts []Option
}

// Define declares a stream. If name is empty, the stream is named after the item type.
func Define[T any](name string, opts ...Option) Def[T] {
	if name != "" {
		opts = append([]Option{Named(name)}, opts...)
	}
	return Def[T]{name, opts}
}

// Produce returns a handle to this node's producer of the stream, and creates the producer if necessary.
func (d Def[T]) Produce(net *mosaik.Network) (*Producer[T], error) {
	s, err := applyOptions(producing, false, d.opts)
	if err != nil {
		return nil, err
	}
	return produce[T](net, s, true)
}

// ProduceOnline is like Produce, but also waits until the producer is online.
func (d Def[T]) ProduceOnline(ctx context.Context, net *mosaik.Network) (*Producer[T], error) {
	p, err := d.Produce(net)
	if err != nil {
		return nil, err
	}
	if err := p.When().Online(ctx); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Consume returns a new consumer of the stream.
func (d Def[T]) Consume(net *mosaik.Network) (*Consumer[T], error) {
	s, err := applyOptions(consuming, false, d.opts)
	if err != nil {
		return nil, err
	}
	return consume[T](net, s)
}

// ConsumeOnline is like Consume, but also waits until the consumer is online.
func (d Def[T]) ConsumeOnline(ctx context.Context, net *mosaik.Network) (*Consumer[T], error) {
	c, err := d.Consume(net)
	if err != nil {
		return nil, err
	}
	if err := c.When().Online(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// ProducerDef is a [Def] that can only produce. It lets a package export one side of a stream.
type ProducerDef[T any] struct{ def Def[T] }

// ConsumerDef is a [Def] that can only consume.
type ConsumerDef[T any] struct{ def Def[T] }

// ProducerOnly returns the producing side of the definition.
func (d Def[T]) ProducerOnly() ProducerDef[T] { return ProducerDef[T]{d} }

// ConsumerOnly returns the consuming side of the definition.
func (d Def[T]) ConsumerOnly() ConsumerDef[T] { return ConsumerDef[T]{d} }

// Produce is equivalent to [Def.Produce].
func (d ProducerDef[T]) Produce(net *mosaik.Network) (*Producer[T], error) { return d.def.Produce(net) }

// Consume is equivalent to [Def.Consume].
func (d ConsumerDef[T]) Consume(net *mosaik.Network) (*Consumer[T], error) { return d.def.Consume(net) }
