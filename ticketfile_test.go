package mosaik_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// A node picks up a ticket file that is created or changed later, and keeps the previous ticket until it expires. A
// stream that requires a ticket is not interrupted.
func TestTicketFile(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		key, err := jwt.GenerateKey("EdDSA")
		if err != nil {
			t.Fatal(err)
		}
		issuer, err := jwt.NewIssuer(key)
		if err != nil {
			t.Fatal(err)
		}
		valid, err := jwt.NewValidator(jwt.Keys(key))
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "node.jwt")
		write := func(peer id.PeerID, lifetime time.Duration, end string) {
			t.Helper()
			ticket, err := issuer.Issue(peer, lifetime)
			if err == nil {
				err = os.WriteFile(path+".new", append(ticket.Data, end...), 0o600)
			}
			if err == nil {
				err = os.Rename(path+".new", path)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		network := vtime.Net(t, 0)
		holder := network.Add(mosaik.WithTicketFile(path))
		other := network.Add(mosaik.WithBootstrap(holder.Addr()))
		waitForNote := func(what string) {
			t.Helper()
			waitFor(t, 20*time.Second, "the status reports "+what, func() bool { return strings.Contains(strings.Join(holder.Status().Notes, "\n"), what) })
		}
		waitForNote(syscall.ENOENT.Error())
		write(other.ID(), time.Hour, "")
		waitForNote("bound to another peer")

		out, err := streams.Produce[int](other, streams.RequireTicket(valid))
		if err != nil {
			t.Fatal(err)
		}
		in, err := streams.Consume[int](holder)
		if err != nil {
			t.Fatal(err)
		}
		for i, end := range []string{"", "\r\n", "\n"} {
			write(holder.ID(), time.Hour, end)
			latest, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			waitFor(t, 20*time.Second, "the peer sees the new and the previous ticket", func() bool {
				e, _ := other.Discovery().Catalog().Get(holder.ID())
				all := e.Tickets()
				return len(all) == min(i+1, 2) &&
					slices.ContainsFunc(all, func(t tickets.Ticket) bool { return string(t.Data) == strings.TrimSpace(string(latest)) })
			})
			if err := out.Send(t.Context(), i); err != nil {
				t.Fatal(err)
			}
			if got, err := in.Recv(t.Context()); err != nil || got != i {
				t.Errorf("got %d, %v", got, err)
			}
		}
		if notes := holder.Status().Notes; strings.Contains(strings.Join(notes, "\n"), "ticket") {
			t.Errorf("with a valid ticket: %q", notes)
		}
		write(holder.ID(), 10*time.Second, "")
		waitForNote("expires at")
		waitForNote("expired at")
		write(holder.ID(), time.Hour, "")
		waitFor(t, 20*time.Second, "the expired ticket is removed", func() bool { return len(holder.Discovery().Me().Tickets()) == 1 })
	})
}

// A node keeps a valid ticket if its file gets an expired or not yet valid token, or if another file contains the same
// ticket.
func TestTicketFileKeepsValidTicket(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		key, err := jwt.GenerateKey("EdDSA")
		if err != nil {
			t.Fatal(err)
		}
		issuer, err := jwt.NewIssuer(key)
		if err != nil {
			t.Fatal(err)
		}
		a, b := filepath.Join(t.TempDir(), "a.jwt"), filepath.Join(t.TempDir(), "b.jwt")
		network := vtime.Net(t, 0)
		holder := network.Add(mosaik.WithTicketFile(a), mosaik.WithTicketFile(b))
		issue := func(lifetime time.Duration, opts ...jwt.Option) string {
			t.Helper()
			ticket, err := issuer.Issue(holder.ID(), lifetime, opts...)
			if err != nil {
				t.Fatal(err)
			}
			return string(ticket.Data)
		}
		write := func(path, token string) {
			t.Helper()
			if err := errors.Join(os.WriteFile(path+".new", []byte(token), 0o600), os.Rename(path+".new", path)); err != nil {
				t.Fatal(err)
			}
		}
		wait := func(note string, want ...string) {
			t.Helper()
			waitFor(t, 20*time.Second, "the status reports "+note, func() bool {
				notes := strings.Join(holder.Status().Notes, "\n")
				return strings.Contains(notes, note) && (note != "" || !strings.Contains(notes, "ticket file"))
			})
			var got []string
			for _, ticket := range holder.Discovery().Me().Tickets() {
				got = append(got, string(ticket.Data))
			}
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("with the note %q there are %d tickets, want %d others", note, len(got), len(want))
			}
		}
		first, second := issue(time.Hour), issue(time.Hour)
		write(a, first)
		write(b, first)
		wait("", first)
		write(a, issue(-time.Minute))
		wait("expired at", first)
		write(a, issue(time.Hour, jwt.NotBefore(time.Now().Add(time.Minute))))
		wait("not valid before", first)
		write(a, second)
		wait("", first, second)
		third, fourth := issue(time.Hour), issue(time.Hour)
		for _, c := range []struct {
			path, token string
			left        []string
		}{{a, third, []string{first, second, third}}, {b, fourth, []string{first, second, third, fourth}}, {b, third, []string{second, third, fourth}}} {
			write(c.path, c.token)
			waitFor(t, 20*time.Second, "another ticket", func() bool { return len(holder.Discovery().Me().Tickets()) == len(c.left) })
			wait("", c.left...)
		}
	})
}
