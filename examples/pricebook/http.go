package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"strconv"
	"time"

	"github.com/mosaik-go/mosaik/groups"
)

// requestTimeout limits how long a request waits for the group.
const requestTimeout = 5 * time.Second

// handler serves the HTTP API. GET /BTC reads a price, and PUT /BTC sets it to the number of cents in the body. /ready
// and /backup are for operators.
func handler(group *groups.Group[quote, string, int64]) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{symbol}", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		price, err := group.Query(ctx, r.PathValue("symbol"), groups.Strong)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, price.Value)
	})
	mux.HandleFunc("PUT /{symbol}", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		body, _ := io.ReadAll(io.LimitReader(r.Body, 100))
		cents, err := strconv.ParseInt(string(body), 10, 64)
		if err != nil {
			http.Error(w, "the body must be a price in cents", http.StatusBadRequest)
			return
		}
		_, err = group.Execute(ctx, quote{Symbol: r.PathValue("symbol"), Cents: cents})
		switch {
		case errors.Is(err, groups.ErrNotApplied): // the client can safely retry
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		case err != nil: // the outcome is unknown
			http.Error(w, err.Error(), http.StatusGatewayTimeout)
		}
	})
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, _ *http.Request) {
		if s := group.Status(); !s.Ready {
			http.Error(w, s.Reason, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ready")
	})
	mux.HandleFunc("GET /backup", func(w http.ResponseWriter, r *http.Request) {
		if _, err := group.Backup(r.Context(), w); err != nil {
			log.Print("backup: ", err)
			panic(http.ErrAbortHandler) // keeps the client from accepting a truncated backup
		}
	})
	return mux
}
