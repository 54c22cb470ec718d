// Package machinetest tests implementations of [groups.Machine] without a network.
//
// The manual is in docs/guide/testing.md.
package machinetest

import (
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
)

// Option configures [Check].
type Option func(*options) error

type options struct {
	codec    any // a codec.Codec[C], or nil
	interval time.Duration
}

// WithCodec sets the codec for commands, as [groups.WithCodec] does for a group. The default is [codec.For].
func WithCodec[C any](c codec.Codec[C]) Option {
	return func(o *options) error {
		if c == nil {
			return errors.New("machinetest: WithCodec: the codec is nil")
		}
		o.codec = c
		return nil
	}
}

// WithInterval sets the group time between two commands, so that a test can reach the code that handles expiry. It must
// not be negative. The default is 1.001 s. The time starts at midnight UTC on 2000-01-01 or, in a synctest bubble, at
// the bubble's current time.
func WithInterval(d time.Duration) Option {
	return func(o *options) error {
		if d < 0 {
			return errors.New("machinetest: WithInterval: the interval is negative")
		}
		o.interval = d
		return nil
	}
}

// Check tests whether the replicas of a state machine agree. It applies the commands, which it encodes and decodes as a
// group does, to a few hundred instances. Before the first command and after each command, it runs all queries and, for
// a [groups.Snapshotter], takes and restores a snapshot. It detects:
//
//   - a dependence on map iteration order, random numbers, the wall clock, or state that instances share;
//   - a snapshot that omits state, is not canonical, or changes when later commands are applied;
//   - a Query or Snapshot that modifies the state, and a result that later calls modify;
//   - an ApplyBatch that differs from Apply;
//   - a state or result that depends on how many commands one call of FlushState covers;
//   - a FlushState or CloseState that a group cannot call, for example because of its signature;
//   - a panic, and an error from Snapshot, Restore, FlushState or CloseState.
//
// The error names the first command that shows the mistake, counting from 1, both values and the likely cause. Its text
// may change between releases. Check also fails if there are no commands, if a command cannot be encoded, or if
// newMachine is nil or returns nil.
//
// Check sees only results, snapshots and parts, so the commands should reach every branch of Apply, and the queries
// should read the whole state. With more than 32 commands, most instances compare their state only after some of them, so
// Check can miss a mistake that shows in only a few states.
//
// Check calls the state machine only from the calling goroutine, so it does not detect data races.
//
// # Flushing and closing
//
// For a [groups.StateFlusher], Check calls FlushState after each run of commands, before it reads their results, runs a
// query or takes a snapshot. It varies the runs from one command to all commands, which then have different times.
//
// For a [groups.StateCloser], Check calls CloseState once for each instance, after it has released the instance's views.
// At most three instances are open at a time. All are closed when Check returns, even if it fails.
//
// Both methods may return an error or have no result.
//
// # The wall clock
//
// Call Check in a [testing/synctest] bubble. It then advances the bubble's clock by about two years, which reveals even
// the use of a date. Nothing in that bubble may run periodically, as a test network does, because Check would wait for
// two years of its work.
//
// Outside a bubble, Check detects a clock that is read in milliseconds or a finer unit. It detects seconds only if a
// result or a text snapshot contains a current timestamp, and no command or query does; it then waits for the next
// second. It does not detect coarser units, or a comparison of the clock with a deadline.
//
// # Equality
//
// Snapshots are compared byte by byte. Results are compared deeply, including unexported fields, with these exceptions:
// nil slices and maps equal empty ones, NaN equals NaN, times are compared as instants, and errors by their messages.
// A struct that implements [encoding.TextMarshaler] and has no embedded fields is compared by its text. Functions,
// channels, atomic pointers, the types of package sync, and the handles [groups.Parts] and [groups.Part] are ignored.
func Check[M groups.Machine[C, Q, R], C, Q, R any](newMachine func() M, commands []C, queries []Q, opts ...Option) error {
	if newMachine == nil {
		return errors.New("machinetest: newMachine is nil")
	}
	if len(commands) == 0 {
		return errors.New("machinetest: there are no commands to apply")
	}
	o := options{interval: 1001 * time.Millisecond}
	for _, opt := range opts {
		if err := opt(&o); err != nil {
			return err
		}
	}
	decode, err := encode(o.codec, commands)
	if err != nil {
		return fmt.Errorf("machinetest: %w", err)
	}
	c := &checker{
		interval:   o.interval,
		commands:   formatEach(commands),
		queries:    formatEach(queries),
		newMachine: func() any { return newMachine() },
		query:      func(m any, i int) any { return new(m.(M).Query(queries[i])) },
		apply:      func(m any, ctx groups.ApplyContext) any { return new(m.(M).Apply(ctx, decode(int(ctx.Index)))) },
		canBatch:   func(m any) bool { _, ok := m.(groups.BatchApplier[C, R]); return ok },
		applyBatch: func(m any, ctx groups.ApplyContext, count int) (out []any) {
			batch, results := make([]C, count), make([]R, count)
			for i := range batch {
				batch[i] = decode(int(ctx.Index) + i)
			}
			m.(groups.BatchApplier[C, R]).ApplyBatch(ctx, batch, results)
			for _, r := range results {
				out = append(out, &r)
			}
			clear(batch) // a group reuses both slices
			clear(results)
			return out
		},
	}
	if f := c.search(); f != nil {
		return c.report(f)
	}
	return nil
}

// encode encodes the commands, and returns a function that decodes a new copy of the command with an index.
func encode[C any](chosen any, commands []C) (decode func(index int) C, err error) {
	if chosen == nil {
		if chosen, err = codec.For[C](); err != nil {
			return nil, err
		}
	}
	c, ok := chosen.(codec.Codec[C])
	if !ok {
		return nil, fmt.Errorf("WithCodec was given a %T, but the command type is %v", chosen, reflect.TypeFor[C]())
	}
	encoded := make([][]byte, len(commands))
	for i := range commands {
		if encoded[i], err = c.Append(nil, &commands[i]); err != nil {
			return nil, fmt.Errorf("encode command %d: %w", i+1, err)
		}
		if err := c.Decode(encoded[i], new(C)); err != nil {
			return nil, fmt.Errorf("decode command %d: %w", i+1, err)
		}
	}
	return func(index int) (cmd C) {
		must(c.Decode(encoded[index-1], &cmd))
		return cmd
	}, nil
}
