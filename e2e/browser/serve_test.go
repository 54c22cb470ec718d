package browser

import (
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/web"
)

var (
	serve    = flag.String("browser.serve", "", "serve the page of a busy network at this address, until Ctrl-C")
	picture  = flag.String("browser.picture", "", "write the README's screenshot to this file")
	pictures = flag.String("browser.pictures", "", "write screenshots of the page into this directory")
	crowd    = flag.Int("browser.crowd", 0, "with -browser.serve or -browser.pictures: number of nodes to run in one process")
)

// servePage serves the page from an unlisted node of the network, and returns its URL.
func servePage(t testing.TB, network, address string, opts ...web.Option) string {
	t.Helper()
	n, err := mosaik.New(t.Context(), network, mosaik.WithName("page"), mosaik.WithLogger(slog.New(slog.DiscardHandler)),
		func(c *node.Config) error { c.Unlisted = true; return nil })
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: web.Handler(n, opts...), ReadHeaderTimeout: timeout}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.Serve(l)
	}()
	t.Cleanup(func() {
		s.Close()
		<-done
		n.Close()
	})
	return "http://" + l.Addr().String() + "/"
}

// startBusyFleet starts seven nodes with a group, a map, a stream and a function or, with -browser.crowd, many nodes.
func startBusyFleet(t testing.TB) *fleet {
	f := newFleet(t, "market")
	if *crowd == 0 {
		for _, names := range []string{"db1/orders", "db2/orders", "db3/orders", "web1/shop", "web2/shop", "app1/render", "app2/render"} {
			f.start(names)
		}
		return f
	}
	var names []string
	for i := range *crowd {
		role := "cell" // three such nodes share a group
		if i >= *crowd/10 {
			role = "idle"
		}
		names = append(names, fmt.Sprintf("host-%03d/%s", i, role))
	}
	f.start(strings.Join(names, ","))
	return f
}

// TestServe serves the page for manual inspection.
func TestServe(t *testing.T) {
	if *serve == "" {
		t.Skip("this needs -browser.serve=ADDRESS")
	}
	startBusyFleet(t)
	fmt.Println("the page is at", servePage(t, "market", *serve))
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt)
	<-interrupted
}
