// Package doctor is the command that finds what keeps nodes apart, and names the remedy for each.
package doctor

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/node"
)

// Config says what to look at.
type Config struct {
	Network string // empty: only this machine
	Options []mosaik.Option
	Wait    time.Duration // for other nodes
	JSON    bool
	Out     io.Writer
}

// State says how bad a result is.
type State string

// The states.
const (
	OK      State = "ok"
	Warning State = "warning" // it works, slower or less surely than it could
	Problem State = "problem"
)

// Result is what a check has found.
type Result struct {
	State  State  `json:"state"`
	Check  string `json:"check"`
	Found  string `json:"found"`
	Remedy string `json:"remedy,omitempty"` // what to do about it
}

// patient is the node that is looked at, opened as programs open theirs.
type patient struct {
	cfg    Config
	net    *mosaik.Network
	opened *node.Config
}

// Run prints what it finds, and fails if there is a problem.
func Run(ctx context.Context, cfg Config) error {
	results := machine()
	p := &patient{cfg: cfg}
	name := cfg.Network
	if name == "" {
		name = "doctor " + rand.Text() // no other node is in it
	}
	opts := append([]mosaik.Option{mosaik.WithLogger(slog.New(slog.DiscardHandler))}, cfg.Options...)
	net, err := mosaik.New(ctx, name, append(opts, func(c *node.Config) error {
		c.Unlisted = true
		p.opened = c
		return nil
	})...)
	if err != nil {
		results = append(results, Result{Problem, "node", "a node cannot be opened: " + err.Error(), "correct the setting that the message names"})
	} else {
		defer net.Close()
		p.net = net
		results = append(results, p.host(ctx)...)
		if cfg.Network != "" {
			results = append(results, p.network(ctx)...)
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := write(cfg, results); err != nil {
		return err
	}
	problems := 0
	for _, r := range results {
		if r.State == Problem {
			problems++
		}
	}
	if problems > 0 {
		return fmt.Errorf("%s found", humanize.Count(problems, "problem"))
	}
	return nil
}

func write(cfg Config, results []Result) error {
	if cfg.JSON {
		out := json.NewEncoder(cfg.Out)
		out.SetIndent("", "  ")
		return out.Encode(results)
	}
	var b strings.Builder
	for _, r := range results {
		fmt.Fprintf(&b, "%-8s %s: %s\n", r.State, r.Check, r.Found)
		if r.Remedy != "" {
			fmt.Fprintf(&b, "         -> %s\n", r.Remedy)
		}
	}
	_, err := io.WriteString(cfg.Out, b.String())
	return err
}
