package nodetest

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) count(phrase string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), phrase)
}

func countNotes(notes []string, phrase string) int {
	return len(slices.DeleteFunc(notes, func(note string) bool { return !strings.Contains(note, phrase) }))
}

func echo(_ context.Context, n int) (int, error) { return n, nil }

// A node logs the warning of a validator once, and has a note in its status while the validator is in use.
func TestWarningWhileInUse(t *testing.T) {
	t.Parallel()
	const phrase = "has BindByAudience without Subject"
	key := must(jwt.GenerateKey("EdDSA"))
	simulate(t, 1, func(t *testing.T, net *testnet.Sim) {
		var log logBuffer
		node := net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		net.DiscoverAll(t.Context())
		for name, open := range map[string]func(tickets.Validator) io.Closer{
			"group": func(v tickets.Validator) io.Closer {
				return must(groups.Join(node, groups.OpenKey("sum"), newSum, groups.RequireTicket(v)))
			},
			"collection": func(v tickets.Validator) io.Closer {
				return must(collections.NewSet[int](node, "set", collections.RequireTicket(v)))
			},
			"producer": func(v tickets.Validator) io.Closer { return must(streams.Produce[int](node, streams.RequireTicket(v))) },
			"consumer": func(v tickets.Validator) io.Closer { return must(streams.Consume[int](node, streams.RequireTicket(v))) },
			"handler": func(v tickets.Validator) io.Closer {
				return must(functions.Serve(node, "echo", echo, functions.RequireCallerTicket(v)))
			},
			"caller": func(v tickets.Validator) io.Closer {
				return must(functions.NewCaller[int, int](node, "echo", functions.RequireTicket(v)))
			},
		} {
			check := func(when string, want int) {
				t.Helper()
				time.Sleep(time.Second) // Status requests are rate limited.
				remote := must(net.Node(0).StatusOf(t.Context(), node.ID()))
				if countNotes(node.Status().Notes, phrase) != want || countNotes(remote.Notes, phrase) != want {
					t.Errorf("%s, %s: the notes are %q, want %d about the binding", name, when, remote.Notes, want)
				}
			}
			for opts, want := range map[*[]jwt.Option]int{{}: 0, {jwt.BindByAudience()}: 1} {
				for range 2 {
					handle := open(must(jwt.NewValidator(append(*opts, jwt.Keys(key), jwt.Issuer(name))...)))
					check("open", want)
					handle.Close()
					check("closed", 0)
				}
			}
			synctest.Wait()
			if n := log.count(fmt.Sprintf(`issuer \"%s\" %s`, name, phrase)); n != 1 {
				t.Errorf("%s: the warning is logged %d times", name, n)
			}
		}
	})
}

// The status of a node has a note while an unusable file prevents the revocation of a key or a node.
func TestWarningsAboutFiles(t *testing.T) {
	t.Parallel()
	keys, revoked := filepath.Join(t.TempDir(), "keys.json"), filepath.Join(t.TempDir(), "revoked")
	set := keySet(t, must(jwt.GenerateKey("EdDSA")))
	simulate(t, 1, func(t *testing.T, net *testnet.Sim) {
		writeFile(t, keys, set)
		writeFile(t, revoked, "")
		valid := must(jwt.NewValidator(jwt.KeyFile(keys), jwt.RevokedFile(revoked), jwt.Audience("orders"), jwt.BindByAudience()))
		must(functions.Serve(net.Node(0), "echo", echo, functions.RequireCallerTicket(valid)))
		expect := func(phrases ...string) {
			t.Helper()
			time.Sleep(time.Second)
			for _, phrase := range phrases {
				if notes := net.Node(0).Status().Notes; countNotes(slices.Clone(notes), "ticket validator") != len(phrases) || countNotes(slices.Clone(notes), phrase) != 1 {
					t.Errorf("the notes are %q, want %q", notes, phrases)
				}
			}
		}
		const anyClient = "accepts every client of the identity provider"
		expect(anyClient)
		writeFile(t, keys, "key removed")
		must(0, os.Remove(revoked))
		expect(anyClient, "the previous keys remain valid", "new revocations do not apply")
		writeFile(t, keys, set)
		writeFile(t, revoked, "one\n[laptops]")
		expect(anyClient, "line 2 does not start with an id")
		writeFile(t, revoked, "node "+net.Node(0).ID().Short())
		expect(anyClient, "an id on line 1 is not revoked")
		writeFile(t, revoked, "")
		expect(anyClient)
	})
}
