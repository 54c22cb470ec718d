// Package stream implements "mosaik stream pub", which publishes lines of input, and "mosaik stream sub", which prints
// the items of a stream.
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
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/platform"
	"github.com/mosaik-go/mosaik/internal/bridge/streamkey"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
	"github.com/mosaik-go/mosaik/streams"
)

// Format is the item type of a stream.
type Format string

// The supported formats.
const (
	Any   Format = ""      // the remote programs' type: strings are plain lines, other types are JSON
	Text  Format = "text"  // strings, one per line, without the line terminator
	Bytes Format = "bytes" // byte strings, one per line, without the line terminator
	JSON  Format = "json"  // JSON values, one per line
)

// Config configures [Publish] and [Subscribe].
type Config struct {
	// Network is the network name.
	Network string
	// Stream is the stream name.
	Stream string
	// Format is the item type.
	Format Format
	// Options are additional node options.
	Options []mosaik.Option

	// The following fields apply to Publish.

	// In supplies the lines. Its reads must fail once the context is canceled.
	In io.Reader
	// Wait is the timeout for the first consumer. Zero means no timeout.
	Wait time.Duration
	// History is the number of items to retain for consumers that subscribe later.
	History int
	// Lag is the policy for slow consumers.
	Lag streams.Policy
	// Key names the JSON field that holds an item's key. Empty means that items have no keys.
	Key string

	// The following fields apply to Subscribe.

	// Out receives the items, one per line.
	Out io.Writer
	// Keys restricts the subscription to items with these keys. Empty means all items.
	Keys []string
	// Count is the number of items after which Subscribe returns. Zero means no limit.
	Count int

	// Log receives the status messages of both functions.
	Log io.Writer
}

// maxLineBytes is the maximum length of an input line. It allows for Base64 in JSON.
const maxLineBytes = 2 * streams.MaxItemBytes

// Publish sends each line of c.In as an item, and returns when the input is exhausted and all items are sent. It skips
// lines that are invalid for the format, logs their line numbers, and finally returns an error with their count.
// Canceling ctx is not an error.
func Publish(ctx context.Context, c Config) error {
	if c.needsKey() && (c.Format == Text || c.Format == Bytes) {
		return fmt.Errorf("items of the format %s have no keys, so all lines would replace each other: omit --format or --key", c.Format)
	}
	net, err := mosaik.New(ctx, c.Network, c.nodeOptions()...)
	if err != nil {
		return err
	}
	defer net.Close()
	defer context.AfterFunc(ctx, func() { net.Close() })() // Closing only the producer would wait for a paused consumer.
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
			key = func(d document) string { return d.field(c.Key) }
		}
		return publishAs(ctx, net, c, parseDocument, key)
	default:
		return c.unknownFormat()
	}
}

// needsKey reports whether each line must have the key field. Lines without it would replace each other.
func (c Config) needsKey() bool { return c.Lag == streams.KeepLatest && c.Key != "" }

// producerOptions returns the options that all producers use.
func (c Config) producerOptions() []streams.Option {
	// Like a pipe, the producer waits indefinitely for a slow reader.
	return []streams.Option{streams.History(c.History), streams.OnLag(c.Lag), streams.StallTimeout(-1)}
}

// publishAny sends lines as items of the type that the remote programs declare, or as strings if no program declares a
// type.
func publishAny(ctx context.Context, net *mosaik.Network, c Config) error {
	opts := append(c.producerOptions(), streams.WithCodec(codec.Must(codec.JSON("postcard/1", "string"))))
	if c.Key != "" {
		opts = append(opts, streams.WithKey(func(item json.RawMessage) string {
			var line string
			if json.Unmarshal(item, &line) == nil {
				item = json.RawMessage(line)
			}
			return document{item}.field(c.Key)
		}))
	}
	p, err := streams.ProduceJSON(net, c.Stream, opts...)
	if err != nil {
		return err
	}
	send := func(line []byte) error { return p.SendText(ctx, string(line)) }
	return publish(ctx, net, c, p, "a program that declares the item type", send)
}

// publishAs sends lines as items of type T.
func publishAs[T any](ctx context.Context, net *mosaik.Network, c Config, read func([]byte) (T, error), key func(T) string) error {
	opts := append(c.producerOptions(), streams.Named(c.Stream))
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

// producer is the part of a producer's API that does not depend on the item type.
type producer interface {
	When() *streams.When
	Status() streams.Status
	Close() error
}

// waitContext returns the context that bounds the wait for the first consumer.
func (c Config) waitContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.Wait == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, c.Wait, fmt.Errorf("no consumer within %s", humanize.Duration(c.Wait)))
}

func (c Config) unknownFormat() error {
	return fmt.Errorf("unknown format %q: want text, bytes or json", c.Format)
}

// publish waits for a consumer, calls send for each input line, and closes p. The awaited argument describes the
// consumer in the log.
func publish(ctx context.Context, net *mosaik.Network, c Config, p producer, awaited string, send func(line []byte) error) error {
	defer p.Close()
	log := &logger{out: c.Log}
	log.printf("publishing %q as %s; waiting for %s", c.Stream, net.Discovery().Describe(net.ID()), awaited)
	stop := watch(log, net, c.Format, p.Status)
	defer stop()
	lines := make(chan []byte)
	failed := make(chan error, 1)
	in := c.In
	if c.Format != Bytes {
		in = input.Reader(in)
	}
	waitCtx, cancel := c.waitContext(ctx)
	defer cancel()
	waitCtx, cancelWait := context.WithCancelCause(waitCtx)
	go scanLines(ctx, in, lines, failed, func() { cancelWait(errEmptyInput) })
	if err := p.When().Online(waitCtx); errors.Is(err, errEmptyInput) {
		if len(failed) == 0 { // a read error is returned below
			log.printf("%v", errEmptyInput)
		}
	} else if err != nil {
		return ignoreCancel(ctx, err)
	}
	if c.Format == Any {
		if _, items, err := streams.SchemaOf(ctx, net, net.ID(), c.Stream); err == nil && items != "" {
			log.printf("items are %s", items)
		}
	}
	lineNumber, skipped := 0, 0
	for line := range lines {
		lineNumber++
		if c.needsKey() && !(document{line}).has(c.Key) {
			skipped++
			log.printf("skipped line %d: not a JSON object with the key field %q", lineNumber, c.Key)
			continue
		}
		switch err := send(line); {
		case errors.Is(err, streams.ErrEncode):
			skipped++
			log.printf("skipped line %d: %s", lineNumber, strings.TrimPrefix(err.Error(), streams.ErrEncode.Error()+": "))
		case errors.Is(err, streams.ErrTooLarge):
			return fmt.Errorf("line %d has %d bytes: %w", lineNumber, len(line), err)
		case err != nil:
			return ignoreCancel(ctx, err)
		}
	}
	stop()
	closeErr := p.Close()
	final := p.Status()
	for _, r := range final.Refused {
		if r.Reason == streams.TimedOut {
			log.printf("warning: %s: %s", net.Discovery().Describe(r.Peer), r.Detail)
		}
	}
	log.printf("sent: %v", final.Stats)
	select {
	case err := <-failed:
		return ignoreCancel(ctx, err)
	default:
	}
	if closeErr != nil {
		return closeErr
	}
	if skipped > 0 {
		what := string(c.Format)
		if c.Format == Any {
			what = "of the stream's type"
		}
		if c.needsKey() {
			what += fmt.Sprintf(", or without the field %q", c.Key)
		}
		return fmt.Errorf("skipped %s of %s: not %s", humanize.Number(skipped), humanize.Count(lineNumber, "line"), what)
	}
	return nil
}

// errEmptyInput cancels the wait for a consumer when there is nothing to send.
var errEmptyInput = errors.New("the input is empty")

// scanLines sends the lines of in to lines until the input is exhausted or ctx is canceled, and then closes lines. It
// sends a read error to failed, and calls onEmpty if it read no line.
func scanLines(ctx context.Context, in io.Reader, lines chan<- []byte, failed chan<- error, onEmpty func()) {
	defer close(lines)
	r := bufio.NewReader(in)
	for n := 1; ; n++ {
		line, err := input.ReadLine(r, maxLineBytes)
		if err != nil {
			if err != io.EOF {
				failed <- fmt.Errorf("read line %d of the input: %w", n, err)
			}
			if n == 1 {
				onEmpty()
			}
			return
		}
		select {
		case lines <- line:
		case <-ctx.Done():
			return
		}
	}
}

// Subscribe prints each item to c.Out until ctx is canceled or it has printed c.Count items. Canceling ctx is not an
// error.
func Subscribe(ctx context.Context, c Config) error {
	net, err := mosaik.New(ctx, c.Network, append(c.nodeOptions(), mosaik.WithTags(timeouts.StreamSubTag))...)
	if err != nil {
		return err
	}
	defer net.Close()
	switch c.Format {
	case Any:
		return subscribe(ctx, net, c, func(v json.RawMessage) []byte { return v }, streams.WithCodec[json.RawMessage](displayCodec{codec.Must(codec.For[string]())}))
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
	log := &logger{out: c.Log}
	opts := []streams.Option{streams.Named(c.Stream), streams.OnGap(func(g streams.Gap) {
		if g.Cause == streams.ProducerLost {
			log.printf("may have missed the last items of %s: %v", net.Discovery().Describe(g.Producer), g.Cause)
			return
		}
		about := ""
		if !g.Exact {
			about = "about "
		}
		log.printf("missed %s%s of %s: %v", about, humanize.Count(g.Lost, "item"), net.Discovery().Describe(g.Producer), g.Cause)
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
	log.printf("waiting for %q as %s", c.Stream, net.Discovery().Describe(net.ID()))
	stop := watch(log, net, c.Format, in.Status)
	defer stop()
	var info streamkey.Info
	ctx = streamkey.WithInfo(ctx, &info)
	pipe, _ := c.Out.(syscall.Conn)
	for n := 0; c.Count == 0 || n < c.Count; n++ {
		v, _, err := in.RecvFrom(ctx)
		if err != nil {
			stop()
			log.printf("%v", in.Status())
			return ignoreCancel(ctx, err)
		}
		if pipe != nil && info.Replaceable() { // Items age in a pipe, where they cannot be replaced.
			_ = platform.ShrinkPipe(pipe) // The output may be a file or a terminal.
			pipe = nil
		}
		if _, err := c.Out.Write(append(show(v), '\n')); err != nil {
			return err
		}
	}
	return nil
}

// ignoreCancel returns nil if err results from canceling ctx, and err otherwise.
func ignoreCancel(ctx context.Context, err error) error {
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, mosaik.ErrClosed)) {
		return nil
	}
	return err
}

// document is a JSON value that is sent in its text form.
type document struct{ text json.RawMessage }

func parseDocument(line []byte) (document, error) {
	var d document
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

// has reports whether the document is an object in which the named field is present and not null.
func (d document) has(name string) bool {
	var all map[string]*json.RawMessage
	err := json.Unmarshal(d.text, &all)
	return err == nil && all[name] != nil
}

// field returns the value of the named field: the contents of a string, or the JSON of any other value. It returns ""
// if the document is not an object or has no such field.
func (d document) field(name string) string {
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

// nodeOptions returns the node's options. They disable the node's log, because the watcher reports the relevant events.
func (c Config) nodeOptions() []mosaik.Option {
	return append([]mosaik.Option{mosaik.WithLogger(slog.New(slog.DiscardHandler))}, c.Options...)
}
