//go:build linux

package deployment

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"maps"
	"net/http"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
)

// This file implements the service, a replicated price book with an HTTP interface, as a user of mosaik would write it.

// quote is a command.
type quote struct {
	ID     uint64 // order ID chosen by the client
	Symbol string
	Cents  int64
}

// book is the replicated state and the result of a query.
type book struct {
	Prices  map[string]int64
	Applied map[uint64]int // number of times each quote was applied; should be 1
}

// priceBook is the state machine.
type priceBook struct{ book }

func newPriceBook() *priceBook {
	return &priceBook{book{Prices: make(map[string]int64), Applied: make(map[uint64]int)}}
}

func (*priceBook) Signature() id.ID { return id.Of("price book 1") }

func (b *priceBook) Apply(_ groups.ApplyContext, q quote) book {
	b.Prices[q.Symbol] = q.Cents
	b.Applied[q.ID]++
	return book{}
}

func (b *priceBook) Query(struct{}) book {
	return book{Prices: maps.Clone(b.Prices), Applied: maps.Clone(b.Applied)}
}

func (b *priceBook) Snapshot() (groups.View, error) {
	data, err := json.Marshal(b.book)
	return groups.BytesView(data), err
}

func (b *priceBook) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&b.book) }

// response is the response to a write, or to a failed request.
type response struct {
	Err    string `json:",omitempty"`
	Closed bool   `json:",omitempty"` // the service is stopping
}

// serve runs the service until it gets SIGTERM.
func serve(args []string) error {
	flags := flag.NewFlagSet("prices", flag.ExitOnError)
	name := flags.String("name", "", "`name` of this node; default: derived from the host and program names")
	listen := flags.String("listen", "", "`address` for other nodes; default: only this host")
	web := flags.String("http", "", "`address` for clients")
	data := flags.String("data", "", "`directory` for the state; default: in memory")
	secret := flags.String("secret", "", "the network's secret")
	expect := flags.Int("expect", 0, "expected number of members")
	voters := flags.Int("voters", 0, "maximum number of voters")
	election := flags.Duration("election", 0, "election timeout")
	ticking := flags.Bool("ticks", false, "exchange ticks with the peers")
	alone := flags.Bool("alone", false, "bootstrap the group even if other members may exist")
	flags.Parse(args)

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var opts []mosaik.Option
	if *name != "" {
		opts = append(opts, mosaik.WithName(*name))
	}
	if *listen != "" {
		opts = append(opts, mosaik.WithReach(mosaik.LAN), mosaik.WithListen(*listen))
	}
	if *secret != "" {
		opts = append(opts, mosaik.WithSecret(*secret))
	}
	if *data != "" {
		store, err := pebble.Open(filepath.Join(*data, "store"))
		if err != nil {
			return err
		}
		defer store.Close()
		opts = append(opts, mosaik.WithStorage(store), mosaik.WithKeyFile(filepath.Join(*data, "node.key")))
	}
	net, err := mosaik.New(ctx, "prices", opts...)
	if err != nil {
		return err
	}
	defer net.Close()

	settings := []groups.Option{groups.WithConsensus(groups.Consensus{MaxVoters: *voters, ElectionTimeout: *election})}
	if *expect > 0 {
		settings = append(settings, groups.ExpectMembers(*expect))
	}
	if *alone {
		settings = append(settings, groups.BootstrapAlone())
	}
	prices, err := groups.Join(net, groups.KeyFrom("the price book"), newPriceBook, settings...)
	if err != nil {
		return err
	}

	mux := http.NewServeMux()
	if *ticking {
		c, err := newTicker(ctx, net)
		if err != nil {
			return err
		}
		mux.HandleFunc("GET /ticks", func(w http.ResponseWriter, r *http.Request) { reply(w, nil, c.stats()) })
	}
	mux.HandleFunc("POST /quotes/{id}", func(w http.ResponseWriter, r *http.Request) {
		q := quote{Symbol: r.FormValue("symbol")}
		q.ID, _ = strconv.ParseUint(r.PathValue("id"), 10, 64)
		q.Cents, _ = strconv.ParseInt(r.FormValue("cents"), 10, 64)
		_, err := prices.Execute(r.Context(), q)
		reply(w, err, response{})
	})
	mux.HandleFunc("GET /book", func(w http.ResponseWriter, r *http.Request) {
		all, err := prices.Query(r.Context(), struct{}{}, groups.Strong)
		reply(w, err, all.Value)
	})
	mux.HandleFunc("POST /voters/{most}", func(w http.ResponseWriter, r *http.Request) {
		maxVoters, _ := strconv.Atoi(r.PathValue("most"))
		reply(w, prices.Configure(r.Context(), groups.WithConsensus(groups.Consensus{MaxVoters: maxVoters})), response{})
	})
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, r *http.Request) {
		reply(w, nil, net.Status())
	})
	server := &http.Server{Addr: *web, Handler: mux}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	err = net.Close() // fails the calls in flight
	return errors.Join(err, server.Close())
}

func reply(w http.ResponseWriter, err error, body any) {
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		body = response{Err: err.Error(), Closed: errors.Is(err, groups.ErrClosed)}
	}
	json.NewEncoder(w).Encode(body)
}
