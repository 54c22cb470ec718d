// Package stream is the command's verbs for streams: it publishes lines of its input, and prints what others publish.
package stream

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/streams"
)

// Format says what the items of a stream are.
type Format string

// The formats.
const (
	Any   Format = ""      // what the programs at the other ends have: strings are lines, all else is JSON
	Text  Format = "text"  // strings: lines without their ends
	Bytes Format = "bytes" // byte strings: lines without their ends, or blocks
	JSON  Format = "json"  // JSON values, one in a line when printed
)

// Config is what the verbs work with.
type Config struct {
	Network string
	Stream  string
	Format  Format
	Options []mosaik.Option

	// Publishing.
	In      io.Reader     // reads must fail when the context ends
	Wait    time.Duration // for a consumer, before the first item and after the last; zero: for ever
	History int
	Lag     streams.Policy
	Key     string // JSON: the member whose value is the key

	// Subscribing.
	Out   io.Writer
	Keys  []string
	Count int // items to print before the end; zero: no end

	Log io.Writer // what is not an item
}

// maxLine is the longest line.
const maxLine = streams.MaxItemBytes

// Publish sends the lines of In, and returns at its end, when all was sent. Lines that are no items of the format are
// told of with their numbers and left out; then the error says how many.
func Publish(ctx context.Context, c Config) error {
	net, err := mosaik.New(ctx, c.Network, c.quiet()...)
	if err != nil {
		return err
	}
	defer net.Close()
	switch c.Format {
	case Any:
		return publishAny(ctx, net, c)
	case Text:
		return publishAs(ctx, net, c, func(line []byte) (string, error) { return string(line), nil }, nil)
	case Bytes:
		return publishAs(ctx, net, c, func(line []byte) ([]byte, error) { return append([]byte(nil), line...), nil }, nil)
	case JSON:
		var key func(document) string
		if c.Key != "" {
			key = func(d document) string { return d.member(c.Key) }
		}
		return publishAs(ctx, net, c, parse, key)
	default:
		return c.unknownFormat()
	}
}

// producing returns the options for producers.
func (c Config) producing() []streams.Option {
	return []streams.Option{streams.History(c.History), streams.OnLag(c.Lag), streams.StallTimeout(-1)} // a pipe waits for its reader
}

// publishAny sends lines as items of the type that the stream has; text if no program has said which.
func publishAny(ctx context.Context, net *mosaik.Network, c Config) error {
	opts := append(c.producing(), streams.WithCodec(codec.Must(codec.JSON("postcard/1", "string"))))
	if c.Key != "" {
		opts = append(opts, streams.WithKey(func(item json.RawMessage) string {
			var line string
			if json.Unmarshal(item, &line) == nil {
				item = json.RawMessage(line)
			}
			return document{item}.member(c.Key)
		}))
	}
	p, err := streams.ProduceJSON(net, c.Stream, opts...)
	if err != nil {
		return err
	}
	send := func(line []byte) error { return p.SendText(ctx, string(line)) }
	return publish(ctx, net, c, p, "a program that says what its items are", send)
}

// publishAs sends lines as items of a type.
func publishAs[T any](ctx context.Context, net *mosaik.Network, c Config, read func([]byte) (T, error), key func(T) string) error {
	opts := append(c.producing(), streams.Named(c.Stream))
	if key != nil {
		opts = append(opts, streams.WithKey(key))
	}
	p, err := streams.Produce[T](net, opts...)
	if err != nil {
		return err
	}
	return publish(ctx, net, c, p, "a consumer", func(line []byte) error {
		v, err := read(line)
		if err != nil {
			return fmt.Errorf("%w: %w", streams.ErrEncode, err)
		}
		return p.Send(ctx, v)
	})
}

// producer is what producers of all types have.
type producer interface {
	When() *streams.When
	Status() streams.Status
	Close() error
}

// first returns the context to wait for a consumer with.
func (c Config) first(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.Wait == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, c.Wait, fmt.Errorf("no consumer within %s", humanize.Span(c.Wait)))
}

func (c Config) unknownFormat() error {
	return fmt.Errorf("unknown format %q: want text, bytes or json", c.Format)
}

// publish sends lines through a producer, and closes it.
func publish(ctx context.Context, net *mosaik.Network, c Config, p producer, awaited string, send func(line []byte) error) error {
	defer p.Close()
	j := &journal{out: c.Log}
	j.say("publishing %q as %s; waiting for %s", c.Stream, net.Discovery().Describe(net.ID()), awaited)
	stop := watch(j, net, c.Format, p.Status)
	defer stop()
	lines := make(chan []byte)
	failed := make(chan error, 1)
	in := c.In
	if c.Format != Bytes {
		in = input.Reader(in)
	}
	first, cancel := c.first(ctx)
	defer cancel()
	first, empty := context.WithCancelCause(first)
	go scan(ctx, in, lines, failed, func() { empty(errEmpty) })
	if err := p.When().Online(first); errors.Is(err, errEmpty) {
		if len(failed) == 0 { // else it could not be read
			j.say("%v", errEmpty)
		}
	} else if err != nil {
		return ignoreCancel(ctx, err)
	}
	if c.Format == Any {
		if _, items, err := streams.SchemaOf(ctx, net, net.ID(), c.Stream); err == nil && items != "" {
			j.say("items are %s", items)
		}
	}
	number, bad := 0, 0
	for line := range lines {
		number++
		switch err := send(line); {
		case errors.Is(err, streams.ErrEncode):
			bad++
			j.say("line %d is left out: %s", number, strings.TrimPrefix(err.Error(), streams.ErrEncode.Error()+": "))
		case err != nil:
			return ignoreCancel(ctx, err)
		}
	}
	stop()
	unsent := p.Close()
	j.say("sent: %v", p.Status().Stats)
	select {
	case err := <-failed:
		return ignoreCancel(ctx, err)
	default:
	}
	if unsent != nil {
		return unsent
	}
	if bad > 0 {
		what := string(c.Format)
		if c.Format == Any {
			what = "of the stream's type"
		}
		return fmt.Errorf("%s of %s left out, since not %s", humanize.Number(bad), humanize.Count(number, "line"), what)
	}
	return nil
}

// errEmpty ends the wait for a consumer.
var errEmpty = errors.New("the input is empty")

// scan hands over the lines of in until ctx ends. If there is none, it calls empty.
func scan(ctx context.Context, in io.Reader, lines chan<- []byte, failed chan<- error, empty func()) {
	defer close(lines)
	s := bufio.NewScanner(in)
	s.Buffer(nil, maxLine)
	n := 1
	for ; s.Scan(); n++ {
		select {
		case lines <- append([]byte(nil), s.Bytes()...):
		case <-ctx.Done():
			return
		}
	}
	if err := s.Err(); err != nil {
		failed <- fmt.Errorf("read line %d of the input: %w", n, err)
	}
	if n == 1 {
		empty()
	}
}

// Subscribe prints what is published until ctx ends, or Count items have come.
func Subscribe(ctx context.Context, c Config) error {
	net, err := mosaik.New(ctx, c.Network, c.quiet()...)
	if err != nil {
		return err
	}
	defer net.Close()
	switch c.Format {
	case Any:
		return subscribe(ctx, net, c, func(v json.RawMessage) []byte { return v }, streams.WithCodec[json.RawMessage](printed{codec.Must(codec.For[string]())}))
	case Text:
		return subscribe(ctx, net, c, func(s string) []byte { return []byte(s) })
	case Bytes:
		return subscribe(ctx, net, c, func(b []byte) []byte { return b })
	case JSON:
		return subscribe(ctx, net, c, func(d document) []byte { return d.text })
	default:
		return c.unknownFormat()
	}
}

func subscribe[T any](ctx context.Context, net *mosaik.Network, c Config, show func(T) []byte, more ...streams.Option) error {
	j := &journal{out: c.Log}
	opts := []streams.Option{streams.Named(c.Stream), streams.OnGap(func(g streams.Gap) {
		about := ""
		if !g.Exact {
			about = "about "
		}
		j.say("missed %s%s of %s: %v", about, humanize.Count(g.Lost, "item"), net.Discovery().Describe(g.Producer), g.Cause)
	})}
	opts = append(opts, more...)
	if len(c.Keys) > 0 {
		opts = append(opts, streams.Keys(c.Keys...))
	}
	in, err := streams.Consume[T](net, opts...)
	if err != nil {
		return err
	}
	defer in.Close()
	j.say("waiting for %q as %s", c.Stream, net.Discovery().Describe(net.ID()))
	stop := watch(j, net, c.Format, in.Status)
	defer stop()
	for n := 0; c.Count == 0 || n < c.Count; n++ {
		v, err := in.Recv(ctx)
		if err != nil {
			stop()
			j.say("%v", in.Status())
			return ignoreCancel(ctx, err)
		}
		if _, err := c.Out.Write(append(show(v), '\n')); err != nil {
			return err
		}
	}
	return nil
}

// ignoreCancel makes an interrupt an ordinary end.
func ignoreCancel(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// document is a JSON value. It travels as its text.
type document struct{ text json.RawMessage }

func parse(line []byte) (document, error) {
	var d document
	if err := input.CheckUTF8(line); err != nil {
		return d, err
	}
	err := d.UnmarshalBinary(line)
	return d, err
}

// AppendBinary implements encoding.BinaryAppender.
func (d document) AppendBinary(dst []byte) ([]byte, error) { return append(dst, d.text...), nil }

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (d *document) UnmarshalBinary(b []byte) error {
	if !json.Valid(b) {
		return fmt.Errorf("not a JSON value: %.60q", b)
	}
	d.text = append(json.RawMessage(nil), b...)
	return nil
}

// member returns the value of a member of the value, as text; empty if there is none.
func (d document) member(name string) string {
	var all map[string]json.RawMessage
	if json.Unmarshal(d.text, &all) != nil {
		return ""
	}
	var s string
	if json.Unmarshal(all[name], &s) == nil {
		return s
	}
	return string(all[name])
}

// quiet returns the options of the node, which does not log: the journal tells what matters here.
func (c Config) quiet() []mosaik.Option {
	return append([]mosaik.Option{mosaik.WithLogger(slog.New(slog.DiscardHandler))}, c.Options...)
}
