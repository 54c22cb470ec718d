// Package doctor implements "mosaik doctor", which checks a host and a network for anything that prevents nodes from
// connecting, and prints a remedy for each problem. Remedies for conditions that have a status code come from package
// diagnose.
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
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// Config configures [Run].
type Config struct {
	Network string // if empty, only this host is checked
	Options []mosaik.Option
	Wait    time.Duration // the timeout for finding other nodes
	// ExtendWait lets a slow link extend Wait. It is set unless the user has chosen Wait.
	ExtendWait bool
	JSON       bool
	Out        io.Writer
}

// State is the severity of a result.
type State string

// These are the states of a result.
const (
	OK      State = "ok"
	Warning State = "warning" // it works, but is slower or less reliable than it could be
	Problem State = "problem"
)

// Result is the outcome of one check.
type Result struct {
	State  State  `json:"state"`
	Check  string `json:"check"`
	Found  string `json:"found"`
	Remedy string `json:"remedy,omitempty"` // the advice for an operator
}

// checker runs the checks with a node that is configured like the node of a program.
type checker struct {
	cfg        Config
	net        *mosaik.Network
	nodeConfig *node.Config
}

// Run prints the results of all checks. It returns an error if any result is a [Problem].
func Run(ctx context.Context, cfg Config) error {
	results := checkSystem()
	chk := &checker{cfg: cfg}
	name := cfg.Network
	if name == "" {
		name = "doctor " + rand.Text() // a network without other nodes
	}
	opts := append([]mosaik.Option{mosaik.WithLogger(slog.New(slog.DiscardHandler))}, cfg.Options...)
	net, err := mosaik.New(ctx, name, append(opts, func(c *node.Config) error {
		c.Unlisted = true
		chk.nodeConfig = c
		return nil
	})...)
	if err != nil {
		results = append(results, Result{Problem, "node", "cannot start a node: " + err.Error(), "Correct the setting that the message names."})
	} else {
		defer net.Close()
		chk.net = net
		results = append(results, chk.checkHost(ctx)...)
		if cfg.Network != "" {
			results = append(results, chk.checkNetwork(ctx)...)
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

// remedy returns the advice for a status code whose advice needs no arguments.
func remedy(code status.Code) string { return diagnose.For(code).Action }

// noteRemedy returns the advice for a note of a node, which can have any code.
func (chk *checker) noteRemedy(code status.Code) string {
	advice := diagnose.For(code)
	advice.Connectivity = false // The text would recommend this command.
	return advice.Text(chk.cfg.Network)
}

func write(cfg Config, results []Result) error {
	if cfg.JSON {
		out := json.NewEncoder(cfg.Out)
		out.SetIndent("", "  ")
		return out.Encode(results)
	}
	var b strings.Builder
	for i, r := range results {
		fmt.Fprintf(&b, "%-8s %s: %s\n", r.State, r.Check, r.Found)
		sharedWithNext := i+1 < len(results) && results[i+1].Remedy == r.Remedy
		if r.Remedy != "" && !sharedWithNext {
			fmt.Fprintf(&b, "         -> %s\n", r.Remedy)
		}
	}
	_, err := io.WriteString(cfg.Out, b.String())
	return err
}
