package versionstest

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// uid has binary methods, and its zero value has an encoding that is not empty, like a UUID.
type uid [6]byte

var someUID = uid{1, 2, 3, 4, 5, 6}

func (u uid) MarshalBinary() ([]byte, error) { return u[:], nil }

func (u *uid) UnmarshalBinary(b []byte) error {
	if len(b) != len(u) {
		return fmt.Errorf("a uid has %d bytes, not %d", len(u), len(b))
	}
	*u = uid(b)
	return nil
}

func (u uid) MarshalText() ([]byte, error) { return base64.StdEncoding.AppendEncode(nil, u[:]), nil }

func (u *uid) UnmarshalText(text []byte) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	return errors.Join(err, u.UnmarshalBinary(b))
}

// nullUID cannot decode the encoding of its zero value, like uuid.NullUUID.
type nullUID struct {
	id    uid
	valid bool
}

func (n nullUID) MarshalBinary() ([]byte, error) {
	if !n.valid {
		return nil, nil
	}
	return n.id[:], nil
}

func (n *nullUID) UnmarshalBinary(b []byte) error {
	n.valid = true
	return n.id.UnmarshalBinary(b)
}

// lab is a simulated network whose warnings are recorded.
type lab struct {
	*testnet.Sim
	t   *testing.T
	ctx context.Context

	mu  sync.Mutex
	log bytes.Buffer
}

func simulate(t *testing.T, name string, f func(*testing.T, *lab)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			l := &lab{t: t}
			l.ctx = l.within(time.Hour)
			logger := slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
			l.Sim = testnet.Simulated(t, 3, testnet.Nodes(mosaik.WithLogger(logger)))
			l.DiscoverAll(l.ctx)
			f(t, l)
		})
	})
}

func (l *lab) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.log.Write(p)
}

// warnings returns the number of warnings that contain all parts.
func (l *lab) warnings(parts ...string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.log.String()) {
		if containsAll(line, parts...) {
			n++
		}
	}
	return n
}

func containsAll(text string, parts ...string) bool {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return false
		}
	}
	return true
}

func (l *lab) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(l.t.Context(), d)
	l.t.Cleanup(cancel)
	return ctx
}

// release opens the map "m" on a node, and waits until the handle has declared its type.
func release[V any](l *lab, node int) *collections.Map[string, V] {
	m := must(collections.NewMap[string, V](l.Node(node), "m"))
	check(m.When().Online(l.ctx))
	time.Sleep(time.Second)
	return m
}

// expect compares the value of the key "k".
func expect[V any](l *lab, m *collections.Map[string, V], want V) {
	l.t.Helper()
	check(m.Strong(l.ctx))
	if got, _ := m.Get("k"); jsonOf(got) != jsonOf(want) {
		l.t.Errorf("got %s, want %s", jsonOf(got), jsonOf(want))
	}
}

// update changes the value of the key "k".
func update[V any](l *lab, m *collections.Map[string, V], f func(*V)) error {
	check(m.Strong(l.ctx))
	_, err := m.Update(l.ctx, "k", func(v V, _ bool) (V, bool) { f(&v); return v, true })
	return err
}

// expectRejected requires that a write was not applied, with an error that contains all parts.
func (l *lab) expectRejected(err error, parts ...string) {
	l.t.Helper()
	if !errors.Is(err, collections.ErrNotApplied) || !containsAll(err.Error(), parts...) {
		l.t.Errorf("got the error %v, want ErrNotApplied with %q", err, parts)
	}
}

func second[T any](_ T, err error) error { return err }
