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

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// ticketFixture is a directory with a signing key and an empty revocation file.
type ticketFixture struct {
	t   *testing.T
	dir string
}

func newTicketFixture(t *testing.T) ticketFixture {
	f := ticketFixture{t, t.TempDir()}
	f.run("ticket", "keygen", f.path("ops.key"))
	f.write("revoked.txt", "")
	return f
}

func (f ticketFixture) path(name string) string { return filepath.Join(f.dir, name) }

func (f ticketFixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f ticketFixture) write(name, text string) {
	f.t.Helper()
	f.check(os.WriteFile(f.path(name), []byte(text), 0o600))
}

func (f ticketFixture) run(args ...string) string {
	f.t.Helper()
	out, err := run(f.t, args...)
	if err != nil {
		f.t.Fatalf("%s: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(out)
}

func (f ticketFixture) issue(peer string) string {
	f.t.Helper()
	return f.run("ticket", "issue", f.path("ops.key"), peer, "--audience", "orders")
}

// identity creates an identity with a ticket, and returns its id and the flags that present both.
func (f ticketFixture) identity(name string) (peer string, flags []string) {
	f.t.Helper()
	peer = f.run("ticket", "id", f.path(name+".key"))
	f.write(name+".jwt", f.issue(peer))
	return peer, []string{"--identity", f.path(name + ".key"), "--ticket", f.path(name + ".jwt")}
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

// TestEveryNetworkCommandReadsTicket checks that every command that joins a network supports --identity and --ticket.
// The ticket belongs to another node, so each command fails before it opens its node.
func TestEveryNetworkCommandReadsTicket(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	f := newTicketFixture(t)
	f.identity("own")
	f.identity("other")
	router, err := net.ListenPacket("udp", "127.0.0.1:0")
	f.check(err)
	defer router.Close()
	commands := networkCommands(rootCommand())
	if len(commands) < 40 {
		t.Fatalf("found only %d commands", len(commands))
	}
	for _, cmd := range commands {
		args := strings.Fields(cmd.CommandPath())[1:]
		for _, operand := range strings.Fields(cmd.Use)[1:] {
			switch {
			case strings.HasPrefix(operand, "KIND"):
				args = append(args, "map")
			case strings.HasPrefix(operand, "POSITION"):
				args = append(args, "oldest")
			case operand == "TOKEN":
				args = append(args, "123e4567-e89b-42d3-a456-426614174000")
			case operand == "NAME" || operand == "NETWORK": // The path of the test binary can be too long for a name.
				args = append(args, "orders")
			default:
				args = append(args, os.Args[0]) // valid as a name and as a program
			}
		}
		args = append(args, "--identity", f.path("own.key"), "--ticket", f.path("other.jwt"))
		want := "bound to another peer"
		switch cmd.Name() {
		case "node": // it would wait for a valid ticket
			args, want = append(args, "--data", f.dir), "--identity and --data are mutually exclusive"
		case "seek", "forget":
			if cmd.Parent().Name() == "log" {
				args = append(args, "--cursor", "audit")
			}
		case "restore":
			args = append(args, "--network", "shop", "--only", "orders")
		case "dht":
			args = append(args, "--router", router.LocalAddr().String())
		case "web":
			args = append(args, "--http", "127.0.0.1:0")
		}
		if cmd.Name() == "lock" {
			err = runAsProgram(t, args...)
		} else {
			_, err = run(t, args...)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", cmd.CommandPath(), err, want)
		}
	}
}

func TestTicketFlagErrors(t *testing.T) {
	t.Parallel()
	f := newTicketFixture(t)
	for args, want := range map[string]string{
		"status net --ticket DIR/own.jwt":                                 "--ticket requires --identity",
		"status net --ticket DIR/own.jwt --identity DIR/typo.key":         "--identity: ",
		"map get net m --require-ticket audience=orders":                  "keys=FILE is missing",
		"map get net m --require-ticket keys=DIR/ops.key.pub,aud=orders":  `unknown setting "aud"`,
		"map get net m --require-ticket keys=DIR/ops.key.pub,audience=":   "audience has no value",
		"web net --require-ticket keys=DIR/ops.key.pub --collection jobs": "is not KIND/NAME",
		"ticket revoke DIR/revoked.txt laptop":                            "is not a node id",
		"ticket revoke DIR/typo.txt 0123456789":                           "specify the file that the validators read",
	} {
		fields := strings.Fields(args)
		for i := range fields {
			fields[i] = strings.ReplaceAll(fields[i], "DIR", f.dir)
		}
		if _, err := run(t, fields...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

// TestParseValidatorMatchesOptions checks that the settings of --require-ticket produce the same validator signature as
// the corresponding jwt options.
func TestParseValidatorMatchesOptions(t *testing.T) {
	t.Parallel()
	f := newTicketFixture(t)
	file := f.path("ops.key.pub")
	key, err := netflags.ReadSigningKey(file)
	f.check(err)
	for settings, opts := range map[string][]jwt.Option{
		"keys=FILE,audience=orders":                           {jwt.KeyFile(file), jwt.Audience("orders")},
		"\ufeffkeys='FILE', audience = \"orders\",\r\n":       {jwt.KeyFile(file), jwt.Audience("orders")},
		"fixed-key=FILE,issuer=a,issuer=b,allow-non-expiring": {jwt.Keys(key), jwt.Issuer("a", "b"), jwt.AllowNonExpiring()},
		`keys=FILE,claim=n="1","claim=l=[1,2]",max-age=1h,max-lifetime=2h`: {
			jwt.KeyFile(file), jwt.Claim("n", "1"), jwt.Claim("l", []int{1, 2}), jwt.MaxAge(time.Hour), jwt.MaxLifetime(2 * time.Hour)},
		"keys=FILE,subject=shop,bind-by=aud,bind-by=node": {jwt.KeyFile(file), jwt.Subject("shop"), jwt.BindByAudience(), jwt.BindByClaim("node")},
	} {
		want, err := jwt.NewValidator(opts...)
		f.check(err)
		if got, err := netflags.ParseValidator(strings.ReplaceAll(settings, "FILE", file)); err != nil || got.Signature() != want.Signature() {
			t.Errorf("%q: wrong signature or error %v", settings, err)
		}
	}
}

// TestCommandsWithTicket checks that commands with a ticket can use collections, functions and streams that require a
// ticket, until their node is revoked.
func TestCommandsWithTicket(t *testing.T) {
	tier.Need(t, tier.CI, "it opens a node for each command")
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	f, network := newTicketFixture(t), testnet.Loopback(t, 1)
	service := network.Node(0)
	ticket, err := jwt.ParseTicket([]byte(f.issue(service.ID().String())))
	f.check(err)
	f.check(service.Discovery().AddTicket(ticket))
	valid, err := jwt.NewValidator(jwt.KeyFile(f.path("ops.key.pub")), jwt.Audience("orders"), jwt.RevokedFile(f.path("revoked.txt")))
	f.check(err)
	guarded := []collections.Option{collections.RequireTicket(valid), collections.WithGroup(groups.BootstrapAlone())}
	queue, err := collections.NewPriorityQueue[int, string, string](service, "jobs", guarded...)
	f.check(err)
	first, err := jwt.NewValidator(jwt.KeyFile(f.path("ops.key.pub")))
	f.check(err)
	lock, err := collections.NewLock(service, "nightly", append(guarded, collections.CreatedWith(collections.RequireTicket(first)))...)
	f.check(err)
	_, err = functions.Serve(service, "echo", func(_ context.Context, s string) (string, error) { return s, nil }, functions.RequireCallerTicket(valid))
	f.check(err)
	prices, err := streams.Consume[string](service, streams.Named("prices"), streams.RequireTicket(valid))
	f.check(err)
	f.check(queue.When().Online(ctx))
	f.check(lock.When().Online(ctx))

	peer, clientFlags := f.identity("cli")
	clientFlags = append(clientFlags, "--peer", service.Addr().String())
	requireArgs := []string{"--require-ticket", fmt.Sprintf("keys=%s,audience=orders", f.path("ops.key.pub"))}
	command := func(line string, more ...string) []string {
		args := slices.Concat(strings.Fields(line), clientFlags, more)
		args[slices.Index(args, "NET")] = network.Name()
		return args
	}
	f.run(command("queue put NET jobs 1 payout 12", requireArgs...)...)
	mustContain(t, f.run(command("queue jobs NET jobs", requireArgs...)...), "payout")
	f.check(runAsProgram(t, append(command("lock NET nightly --join --wait 30s", requireArgs...), "--created-with-ticket", "keys="+f.path("ops.key.pub"), "--", os.Args[0], "version")...))
	mustContain(t, f.run(command("call NET echo hello")...), "hello")
	mustContain(t, f.run(command("peers NET")...), service.ID().Short())
	publish := rootCommand()
	publish.SetArgs(command("stream pub NET prices --wait 30s"))
	publish.SetIn(strings.NewReader("ETH 1\n"))
	f.check(publish.ExecuteContext(ctx))
	_, err = prices.Recv(ctx)
	f.check(err)

	_, identity := f.identity("web")
	page := startWeb(t, slices.Concat([]string{network.Name(), "--peer", service.Addr().String(), "--collection", "queue/jobs"}, identity, requireArgs)...)
	network.WaitUntil("mosaik web reads the queue", func() error {
		response, err := http.Get(strings.TrimSuffix(page, "/") + "/api/queues/jobs?key=payout")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	})

	daemonID, identity := f.identity("keeper")
	daemon := rootCommand()
	// A client uses any member that accepts its ticket, so every member needs the revocations.
	daemon.SetArgs(slices.Concat([]string{"node", network.Name(), "--peer", service.Addr().String(), "--in-memory", "--queue", "jobs"}, identity,
		[]string{"--require-ticket", requireArgs[1] + ",revoked=" + f.path("revoked.txt")}))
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
	network.WaitFor("mosaik node replicates the queue", func() bool {
		return slices.ContainsFunc(queue.Status().Group.Members, func(m groups.Member) bool { return m.Peer.String() == daemonID })
	})

	failsWith := func(reason string, args []string) error {
		if _, err := run(t, args...); err == nil || !strings.Contains(err.Error(), reason) {
			return fmt.Errorf("%s: got %v, want %q", args, err, reason)
		}
		return nil
	}
	network.WaitUntil("the error names the missing flag", func() error { return failsWith("--require-ticket", command("queue jobs NET jobs --wait 500ms")) })
	f.run("ticket", "revoke", f.path("revoked.txt"), peer)
	f.check(failsWith("is revoked", []string{"ticket", "verify", f.path("cli.jwt"), "--audience", "orders", "--keys", f.path("ops.key.pub"), "--revoked", f.path("revoked.txt")}))
	network.WaitUntil("the node is rejected", func() error {
		return failsWith("is revoked", command("queue jobs NET jobs --wait 500ms", requireArgs...))
	})
}
