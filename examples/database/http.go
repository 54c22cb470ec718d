package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/mosaik-go/mosaik/groups"
)

// requestTimeout limits how long a request waits for the group.
const requestTimeout = 5 * time.Second

// handler serves the HTTP API. POST /transfers responds with the payer's new balance, and GET /accounts/NAME with the
// balance of that account. /ready is for operators.
func handler(group *groups.Group[transfer, string, result]) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /transfers", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		var t transfer
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 4<<10))
		if err == nil {
			err = json.Unmarshal(body, &t)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		res, err := group.Execute(ctx, t)
		switch {
		case errors.Is(err, groups.ErrNotApplied): // the client can safely retry
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		case err != nil: // the outcome is unknown
			http.Error(w, err.Error(), http.StatusGatewayTimeout)
		case res.Value.Err != nil:
			http.Error(w, res.Value.Err.Error(), http.StatusUnprocessableEntity)
		default:
			fmt.Fprintln(w, res.Value.Balance)
		}
	})
	mux.HandleFunc("GET /accounts/{name}", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		res, err := group.Query(ctx, r.PathValue("name"), groups.Strong)
		if err := errors.Join(err, res.Value.Err); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, res.Value.Balance)
	})
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, _ *http.Request) {
		if s := group.Status(); !s.Ready {
			http.Error(w, s.String(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ready")
	})
	return mux
}
