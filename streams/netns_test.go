//go:build linux

package streams_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
)

// childEnv makes the test binary run as a child process. Its value holds the role, the policy, the network name, the
// child's address and the producer's address.
const childEnv = "MOSAIK_STREAMS_CHILD"

func init() {
	if args := strings.Split(os.Getenv(childEnv), " "); len(args) >= 4 {
		if err := child(args); err != nil {
			fmt.Println("error:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
}

// child runs a producer or a consumer. A producer sends until it reads a line of input, and then prints the number of
// items sent. A consumer prints its counters for each line of input.
func child(args []string) error {
	ctx := context.Background()
	policy, _ := strconv.Atoi(args[1])
	opts := []mosaik.Option{mosaik.WithReach(mosaik.LAN), mosaik.WithSecret("a secret of sufficient length"), mosaik.WithoutRegistry(), mosaik.WithListen("/ip4/" + args[3] + "/tcp/4001")}
	if len(args) > 4 {
		peer, err := mosaik.ParsePeerAddr(args[4])
		if err != nil {
			return err
		}
		opts = append(opts, mosaik.WithBootstrap(peer))
	}
	net, err := mosaik.New(ctx, args[2], opts...)
	if err != nil {
		return err
	}
	in := bufio.NewScanner(os.Stdin)
	if args[0] == "produce" {
		fmt.Println(net.Addr())
		p, err := streams.Produce[tick](net, streams.OnLag(streams.Policy(policy)), streams.BufferSize(100), streams.OnlineWhen(streams.AtLeast(0)))
		if err != nil {
			return err
		}
		within, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		if err := p.When().Subscribed(within); err != nil {
			return err
		}
		stop := make(chan struct{})
		go func() { in.Scan(); close(stop) }()
		for sent := uint64(0); ; time.Sleep(2 * time.Millisecond) {
			select {
			case <-stop:
				fmt.Println("sent", sent)
				in.Scan() // wait until the consumer has caught up
				return net.Close()
			default:
			}
			if p.TrySend(tick{Epoch: 1, N: sent + 1}) == nil {
				sent++
			}
		}
	}
	a := newVerifier()
	if a.c, err = streams.Consume[tick](net, streams.OnGap(a.gap), fastBackoff); err != nil {
		return err
	}
	go a.run(ctx, nil)
	fmt.Println("consuming")
	for in.Scan() {
		a.mu.Lock()
		next := uint64(1)
		for _, p := range a.byProducer {
			next = p.next
		}
		fmt.Println(next, a.received, a.lost, len(a.problems))
		a.mu.Unlock()
	}
	return net.Close()
}

// start runs the test binary in a network namespace, as the child that args describe.
func start(t *testing.T, namespace string, args ...string) *proctest.Process {
	t.Helper()
	cmd := exec.Command("ip", "netns", "exec", namespace, os.Args[0])
	cmd.Env = append(os.Environ(), childEnv+"="+strings.Join(args, " "))
	return proctest.Start(t, cmd)
}

// Two processes in separate network namespaces account for every item while the link between them goes down and up.
func TestNamespaces(t *testing.T) {
	tier.Need(t, tier.Long, "it takes minutes")
	if os.Getuid() != 0 {
		tier.Unavailable(t, "it needs root")
	}
	tier.Tool(t, "ip")
	a, b := fmt.Sprintf("mosaik-a-%d", os.Getpid()), fmt.Sprintf("mosaik-b-%d", os.Getpid())
	ip := func(args ...string) {
		t.Helper()
		if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
			t.Fatalf("ip %v: %v: %s", args, err, out)
		}
	}
	for _, ns := range []string{a, b} {
		ip("netns", "add", ns)
		t.Cleanup(func() { exec.Command("ip", "netns", "del", ns).Run() })
		ip("-n", ns, "link", "set", "lo", "up")
	}
	ip("-n", a, "link", "add", "wire", "type", "veth", "peer", "name", "wire", "netns", b)
	for ns, addr := range map[string]string{a: "10.99.0.1/24", b: "10.99.0.2/24"} {
		ip("-n", ns, "addr", "add", addr, "dev", "wire")
		ip("-n", ns, "link", "set", "wire", "up")
	}
	for _, c := range policies {
		t.Run(c.name, func(t *testing.T) {
			network := fmt.Sprintf("namespaces-%d-%d", os.Getpid(), c.policy)
			policy := strconv.Itoa(int(c.policy))
			producer := start(t, a, "produce", policy, network, "10.99.0.1")
			addr := producer.Next()
			consumer := start(t, b, "consume", policy, network, "10.99.0.2", addr)
			consumer.Next()
			// shorter and longer than the connection's timeout
			for _, cut := range []time.Duration{time.Second, 9 * time.Second} {
				time.Sleep(time.Second)
				ip("-n", a, "link", "set", "wire", "down")
				time.Sleep(cut)
				ip("-n", a, "link", "set", "wire", "up")
			}
			time.Sleep(20 * time.Second)
			var sent, next, received, lost, problems uint64
			fmt.Sscanf(producer.Ask("stop"), "sent %d", &sent)
			for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(100 * time.Millisecond) {
				fmt.Sscan(consumer.Ask("?"), &next, &received, &lost, &problems)
				if next == sent+1 || time.Now().After(deadline) {
					break
				}
			}
			if next != sent+1 || received+lost != sent || problems > 0 || sent < 1000 {
				t.Errorf("sent %d; next expected item %d, received %d, missed %d, %d problems", sent, next, received, lost, problems)
			}
			if c.policy == streams.Block && lost > 0 {
				t.Logf("%d items were in flight when the connection broke", lost)
			}
		})
	}
}
