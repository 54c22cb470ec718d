package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mosaik-go/mosaik/bench/natscluster"
	"github.com/mosaik-go/mosaik/bench/server"
	"github.com/mosaik-go/mosaik/codec"
)

// The streams, each with its name as the subject.
const (
	ordersStream   = "ORDERS"
	fillsStream    = "FILLS"
	balancesStream = "BALANCES"
)

// fetchSize is the default batch size of Cursor.Run.
const fetchSize = 1024

// Both systems use the same encoding.
var (
	orderCodec    = codec.Must(codec.For[Order]())
	fillCodec     = codec.Must(codec.For[Fill]())
	balancesCodec = codec.Must(codec.For[map[string]int64]())
)

type jetStreamPipeline struct{ gateways jetstream.JetStream }

func openJetStream(ctx context.Context, r *run) (pipeline, error) {
	cluster, err := natscluster.Start(r.dir, servers, true)
	if err != nil {
		return nil, err
	}
	r.closers.Add(cluster.Close)
	admin, err := natscluster.Connect(&r.closers, cluster[0].ClientURL())
	if err != nil {
		return nil, err
	}
	leaders := make(map[string]*natsserver.Server)
	for _, name := range []string{ordersStream, fillsStream, balancesStream} {
		if leaders[name], err = cluster.CreateStream(ctx, admin, name); err != nil {
			return nil, err
		}
	}
	// Each client connects to the leader of its stream.
	gateways, err1 := natscluster.Connect(&r.closers, leaders[ordersStream].ClientURL())
	matcher, err2 := natscluster.Connect(&r.closers, "", nats.InProcessServer(leaders[ordersStream]))
	settlement, err3 := natscluster.Connect(&r.closers, leaders[fillsStream].ClientURL())
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	r.start(func() error { return consume(ctx, matcher, ordersStream, "matcher", matchHandler(ctx, matcher)) })
	r.start(func() error {
		return consume(ctx, settlement, fillsStream, "settlement", settleHandler(ctx, r, settlement))
	})
	r.start(func() error {
		return consume(ctx, settlement, fillsStream, "audit", func(batch []message) error {
			r.count(&r.audited, int64(batch[len(batch)-1].sequence))
			return nil
		})
	})
	return jetStreamPipeline{gateways}, nil
}

func (p jetStreamPipeline) submit(ctx context.Context, gateway string, n uint64, batch []Order) error {
	out := publisher{js: p.gateways, stream: ordersStream}
	for i := range batch {
		data, err := orderCodec.Append(nil, &batch[i])
		out.add(messageID(gateway, n, i), data, err)
	}
	return out.wait(ctx)
}

func messageID(source string, n uint64, i int) string {
	return source + "/" + strconv.FormatUint(n, 10) + "/" + strconv.Itoa(i)
}

// matchHandler publishes the fills of each order, with IDs that a repetition would have too.
func matchHandler(ctx context.Context, js jetstream.JetStream) func([]message) error {
	b := newBook()
	return func(batch []message) error {
		out := publisher{js: js, stream: fillsStream}
		for _, m := range batch {
			var o Order
			if err := orderCodec.Decode(m.data, &o); err != nil {
				return err
			}
			for i, f := range b.place(o) {
				data, err := fillCodec.Append(nil, &f)
				out.add(messageID("matcher", m.sequence, i), data, err)
			}
		}
		return out.wait(ctx)
	}
}

// settleHandler publishes the new balances of a batch in one message, with the sequence number of the last fill. A successor
// would rebuild its balances from those messages and skip the fills up to that number.
func settleHandler(ctx context.Context, r *run, js jetstream.JetStream) func([]message) error {
	accounts := make(map[string]int64)
	return func(batch []message) error {
		changed := make(map[string]int64)
		for _, m := range batch {
			var f Fill
			if err := fillCodec.Decode(m.data, &f); err != nil {
				return err
			}
			accounts[f.Buyer] -= f.Price * f.Amount
			accounts[f.Seller] += f.Price * f.Amount
			changed[f.Buyer], changed[f.Seller] = accounts[f.Buyer], accounts[f.Seller]
		}
		out, last := publisher{js: js, stream: balancesStream}, batch[len(batch)-1].sequence
		data, err := balancesCodec.Append(binary.AppendUvarint(nil, last), &changed)
		out.add(messageID("settlement", last, 0), data, err)
		if err := out.wait(ctx); err != nil {
			return err
		}
		r.count(&r.settled, -accounts[buyer])
		return nil
	}
}

// publisher publishes messages without waiting for each acknowledgment.
type publisher struct {
	js     jetstream.JetStream
	stream string
	acks   []jetstream.PubAckFuture
	err    error // the first error
}

// add publishes a message, unless its encoding has failed with err.
func (p *publisher) add(id string, data []byte, err error) {
	if p.err = errors.Join(p.err, err); p.err == nil {
		var ack jetstream.PubAckFuture
		ack, p.err = p.js.PublishAsync(p.stream, data, jetstream.WithMsgID(id))
		p.acks = append(p.acks, ack)
	}
}

func (p *publisher) wait(ctx context.Context) error {
	for i := 0; i < len(p.acks) && p.err == nil; i++ {
		select {
		case <-p.acks[i].Ok():
		case p.err = <-p.acks[i].Err():
		case <-ctx.Done():
			p.err = context.Cause(ctx)
		}
	}
	return p.err
}

type message struct {
	sequence uint64
	data     []byte
}

// consume passes the available messages of a durable consumer to handle, and then acknowledges all of them at once. It keeps pull
// requests open, so that a message arrives without a round trip, and it does not wait for the acknowledgment to be stored.
func consume(ctx context.Context, js jetstream.JetStream, stream, name string, handle func([]message) error) error {
	var consumer jetstream.Consumer
	err := server.Poll(ctx, func() (err error) {
		try, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		consumer, err = js.CreateOrUpdateConsumer(try, stream, jetstream.ConsumerConfig{
			Durable: name, AckPolicy: jetstream.AckAllPolicy, MaxAckPending: 8 * fetchSize, AckWait: time.Minute,
		})
		return err
	})
	if err != nil {
		return err
	}
	fetched := make(chan jetstream.Msg, fetchSize)
	pulling, err := consumer.Consume(func(m jetstream.Msg) {
		select {
		case fetched <- m:
		case <-ctx.Done():
		}
	}, jetstream.PullMaxMessages(2*fetchSize))
	if err != nil {
		return err
	}
	defer pulling.Stop()
	for next := uint64(1); ; {
		var batch []message
		var m jetstream.Msg
		for len(batch) == 0 || len(batch) < fetchSize && len(fetched) > 0 {
			select {
			case m = <-fetched:
			case <-ctx.Done():
				return nil
			}
			meta, err := m.Metadata()
			if err != nil || meta.Sequence.Stream != next {
				return fmt.Errorf("%s has not received message %d: %v", name, next, err)
			}
			batch, next = append(batch, message{next, m.Data()}), next+1
		}
		if err := errors.Join(handle(batch), m.Ack()); err != nil {
			return err
		}
	}
}
