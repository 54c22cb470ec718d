package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// ticketOffice is a directory with a signing key and an empty revocation file.
type ticketOffice struct {
	t   *testing.T
	dir string
}

func newTicketOffice(t *testing.T) ticketOffice {
	o := ticketOffice{t, t.TempDir()}
	o.run("ticket", "keygen", o.path("ops.key"))
	o.write("revoked.txt", "")
	return o
}

func (o ticketOffice) path(name string) string { return filepath.Join(o.dir, name) }

func (o ticketOffice) check(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o ticketOffice) write(name, text string) {
	o.t.Helper()
	o.check(os.WriteFile(o.path(name), []byte(text), 0o600))
}

func (o ticketOffice) run(args ...string) string {
	o.t.Helper()
	out, err := run(o.t, args...)
	if err != nil {
		o.t.Fatalf("%s: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(out)
}

func (o ticketOffice) issue(peer string) string {
	o.t.Helper()
	return o.run("ticket", "issue", o.path("ops.key"), peer, "--audience", "orders")
}

// identity creates an identity with a ticket, and returns its id and the flags that present both.
func (o ticketOffice) identity(name string) (peer string, flags []string) {
	o.t.Helper()
	peer = o.run("ticket", "id", o.path(name+".key"))
	o.write(name+".jwt", o.issue(peer))
	return peer, []string{"--identity", o.path(name + ".key"), "--ticket", o.path(name + ".jwt")}
}

// networkCommands returns the commands that join a network.
func networkCommands(cmd *cobra.Command) (all []*cobra.Command) {
	if !cmd.Hidden && (strings.Contains(cmd.Use, "NETWORK") || cmd.Flags().Lookup("reach") != nil) {
		all = append(all, cmd)
	}
	for _, c := range cmd.Commands() {
		all = append(all, networkCommands(c)...)
	}
	return all
}

// Every command that joins a network reads an identity and a ticket. Here the ticket belongs to another node, so each
// command fails before it opens its node.
func TestEveryNetworkCommandTakesTicket(t *testing.T) {
	t.Parallel()
	o := newTicketOffice(t)
	o.identity("own")
	o.identity("other")
	router, err := net.ListenPacket("udp", "127.0.0.1:0")
	o.check(err)
	defer router.Close()
	commands := networkCommands(rootCommand())
	if len(commands) < 40 {
		t.Fatalf("found only %d commands", len(commands))
	}
	for _, cmd := range commands {
		args := strings.Fields(cmd.CommandPath())[1:]
		for range strings.Fields(cmd.Use)[1:] {
			args = append(args, os.Args[0]) // valid as a name and as a program
		}
		args = append(args, "--identity", o.path("own.key"), "--ticket", o.path("other.jwt"))
		want := "bound to another peer"
		switch cmd.Name() {
		case "node": // it waits for a valid ticket
			args, want = append(args, "--data", o.dir), "--identity and --data exclude each other"
		case "dht":
			args = append(args, "--router", router.LocalAddr().String())
		case "web":
			args = append(args, "--http", "127.0.0.1:0")
		}
		if _, err := run(t, args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", cmd.CommandPath(), err, want)
		}
	}
}

func TestTicketFlagErrors(t *testing.T) {
	t.Parallel()
	o := newTicketOffice(t)
	for args, want := range map[string]string{
		"status net --ticket DIR/own.jwt":                                 "--ticket needs --identity",
		"status net --ticket DIR/own.jwt --identity DIR/typo.key":         "--identity: ",
		"map get net m --require-ticket audience=orders":                  "keys=FILE is missing",
		"map get net m --require-ticket keys=DIR/ops.key.pub,aud=orders":  `unknown setting "aud"`,
		"map get net m --require-ticket keys=DIR/ops.key.pub,audience=":   "audience has no value",
		"node net --require-ticket keys=DIR/ops.key.pub":                  "none is given",
		"web net --require-ticket keys=DIR/ops.key.pub":                   "need each other",
		"web net --require-ticket keys=DIR/ops.key.pub --collection jobs": "is not KIND/NAME",
		"ticket revoke DIR/revoked.txt laptop":                            "is not the id of a node",
		"ticket revoke DIR/typo.txt 0123456789":                           "want the file that the validators read",
	} {
		fields := strings.Fields(args)
		for i := range fields {
			fields[i] = strings.ReplaceAll(fields[i], "DIR", o.dir)
		}
		if _, err := run(t, fields...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

// The settings of --require-ticket give the signature that a program gets from the corresponding options.
func TestParseValidator(t *testing.T) {
	t.Parallel()
	o := newTicketOffice(t)
	file := o.path("ops.key.pub")
	key, err := readSigningKey(file)
	o.check(err)
	for settings, opts := range map[string][]jwt.Option{
		"keys=FILE,audience=orders":                           {jwt.KeyFile(file), jwt.Audience("orders")},
		"\ufeffkeys='FILE', audience = \"orders\",\r\n":       {jwt.KeyFile(file), jwt.Audience("orders")},
		"fixed-key=FILE,issuer=a,issuer=b,allow-non-expiring": {jwt.Keys(key), jwt.Issuer("a", "b"), jwt.AllowNonExpiring()},
		`keys=FILE,claim=n="1","claim=l=[1,2]",max-age=1h,max-lifetime=2h`: {
			jwt.KeyFile(file), jwt.Claim("n", "1"), jwt.Claim("l", []int{1, 2}), jwt.MaxAge(time.Hour), jwt.MaxLifetime(2 * time.Hour)},
		"keys=FILE,subject=shop,bind-by=aud,bind-by=node": {jwt.KeyFile(file), jwt.Subject("shop"), jwt.BindByAudience(), jwt.BindByClaim("node")},
	} {
		want, err := jwt.NewValidator(opts...)
		o.check(err)
		if got, err := parseValidator(strings.ReplaceAll(settings, "FILE", file)); err != nil || got.Signature() != want.Signature() {
			t.Errorf("%q gives another validator: %v", settings, err)
		}
	}
}

// Commands with a ticket use collections, functions and streams that require one, until their node is revoked.
func TestCommandsWithTicket(t *testing.T) {
	tier.Need(t, tier.CI, "it opens a node for each command")
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	o, network := newTicketOffice(t), testnet.Loopback(t, 1)
	service := network.Node(0)
	ticket, err := jwt.ParseTicket([]byte(o.issue(service.ID().String())))
	o.check(err)
	o.check(service.Discovery().AddTicket(ticket))
	valid, err := jwt.NewValidator(jwt.KeyFile(o.path("ops.key.pub")), jwt.Audience("orders"), jwt.RevokedFile(o.path("revoked.txt")))
	o.check(err)
	guarded := []collections.Option{collections.RequireTicket(valid), collections.WithGroup(groups.FoundAlone())}
	queue, err := collections.NewPriorityQueue[int, string, string](service, "jobs", guarded...)
	o.check(err)
	first, err := jwt.NewValidator(jwt.KeyFile(o.path("ops.key.pub")))
	o.check(err)
	lock, err := collections.NewLock(service, "nightly", append(guarded, collections.CreatedWith(collections.RequireTicket(first)))...)
	o.check(err)
	_, err = functions.Serve(service, "echo", func(_ context.Context, s string) (string, error) { return s, nil }, functions.RequireCallerTicket(valid))
	o.check(err)
	prices, err := streams.Consume[string](service, streams.Named("prices"), streams.RequireTicket(valid))
	o.check(err)
	o.check(queue.When().Online(ctx))
	o.check(lock.When().Online(ctx))

	peer, present := o.identity("cli")
	present = append(present, "--peer", service.Addr().String())
	require := []string{"--require-ticket", fmt.Sprintf("keys=%s,audience=orders", o.path("ops.key.pub"))}
	command := func(line string, more ...string) []string {
		args := slices.Concat(strings.Fields(line), present, more)
		args[slices.Index(args, "NET")] = network.Name()
		return args
	}
	o.run(command("queue put NET jobs 1 payout 12", require...)...)
	mustContain(t, o.run(command("queue jobs NET jobs", require...)...), "payout")
	o.run(append(command("lock NET nightly --join --wait 30s", require...), "--created-with-ticket", "keys="+o.path("ops.key.pub"), "--", os.Args[0], "-test.list=^$")...)
	mustContain(t, o.run(command("call NET echo hello")...), "hello")
	mustContain(t, o.run(command("peers NET")...), service.ID().Short())
	publish := rootCommand()
	publish.SetArgs(command("stream pub NET prices --wait 30s"))
	publish.SetIn(strings.NewReader("ETH 1\n"))
	o.check(publish.ExecuteContext(ctx))
	_, err = prices.Recv(ctx)
	o.check(err)

	_, own := o.identity("web")
	page := serveNetwork(t, slices.Concat([]string{network.Name(), "--peer", service.Addr().String(), "--collection", "queue/jobs"}, own, require)...)
	network.WaitUntil("mosaik web reads the queue", func() error {
		response, err := http.Get(strings.TrimSuffix(page, "/") + "/api/queues/jobs/payout")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	})

	keeper, own := o.identity("keeper")
	daemon := rootCommand()
	daemon.SetArgs(slices.Concat([]string{"node", network.Name(), "--peer", service.Addr().String(), "--queue", "jobs"}, own, require))
	daemon.SetOut(io.Discard)
	daemon.SetErr(io.Discard)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() {
		if err := daemon.ExecuteContext(ctx); err != nil {
			t.Errorf("mosaik node: %v", err)
		}
	})
	network.WaitFor("mosaik node keeps the queue", func() bool {
		return slices.ContainsFunc(queue.Status().Group.Members, func(m groups.Member) bool { return m.Peer.String() == keeper })
	})

	failsWith := func(reason string, args []string) error {
		if _, err := run(t, args...); err == nil || !strings.Contains(err.Error(), reason) {
			return fmt.Errorf("%s: got %v, want %q", args, err, reason)
		}
		return nil
	}
	network.WaitUntil("the missing flag is named", func() error { return failsWith("--require-ticket", command("queue jobs NET jobs --wait 500ms")) })
	o.run("ticket", "revoke", o.path("revoked.txt"), peer)
	o.check(failsWith("is revoked", []string{"ticket", "verify", o.path("cli.jwt"), "--keys", o.path("ops.key.pub"), "--revoked", o.path("revoked.txt")}))
	network.WaitUntil("the node is rejected", func() error { return failsWith("is revoked", command("queue jobs NET jobs --wait 500ms", require...)) })
}
