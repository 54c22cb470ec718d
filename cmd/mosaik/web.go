package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/httpserver"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/web"
)

// webDiscoveryTimeout is how long "mosaik web" waits before it warns that it found no node.
const webDiscoveryTimeout = 5 * time.Second

// webConfig holds the settings of "mosaik web".
type webConfig struct {
	network     string
	options     []mosaik.Option
	server      serverFlags
	handler     []web.Option // all options of the handler except the static token
	out, errOut io.Writer
}

func webCommand() *cobra.Command {
	var network netflags.Network
	var access netflags.Access
	var memory netflags.Memory
	var collectionNames []string
	cfg := webConfig{}
	cmd := &cobra.Command{
		Use:   "web NETWORK",
		Short: "Serve the web page and the HTTP API for a running network",
		Long: `Joins the network, prints the URL of its web page, and serves the page until Ctrl-C. Under /api/,
programs in any language can read and write collections, call functions and subscribe to streams:

  curl http://127.0.0.1:7070/api/status

All clients need a token if the network has a secret, or if the address is not a loopback address.
Set a static token with --token-file or $` + webTokenEnv + `, or accept scoped tokens with
--token-keys. Otherwise the command generates a token, and the URL that it prints logs a browser in.
With --allow-local-users, the users of this host need no token. Always use tokens behind a reverse
proxy, because the server cannot detect every proxy on the same host.

The paths /ready and /metrics need no token.`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cfg.options, err = network.Options(); err != nil {
				return err
			}
			if cfg.handler, err = cfg.server.options(cmd); err != nil {
				return err
			}
			protected, err := webAccessOptions(&access, collectionNames)
			if err != nil {
				return err
			}
			cfg.handler = append(cfg.handler, protected...)
			limited, err := memory.Apply()
			if err != nil {
				return err
			}
			cfg.options = append(cfg.options, limited)
			cfg.network, cfg.out, cfg.errOut = args[0], cmd.OutOrStdout(), cmd.ErrOrStderr()
			return cfg.run(cmd.Context())
		},
	}
	network.Add(cmd)
	access.Add(cmd)
	memory.Add(cmd)
	cfg.server.add(cmd, "127.0.0.1:7070", "`address` to serve HTTP on")
	cmd.Flags().StringArrayVar(&collectionNames, "collection", nil, "`KIND/NAME` of a collection to which --require-ticket and $"+netflags.CollectionSecretEnv+" apply in addition to the run-time collections, such as queue/jobs; may be repeated")
	return cmd
}

// run serves HTTP until ctx is canceled.
func (c *webConfig) run(ctx context.Context) error {
	log := slog.New(slog.NewTextHandler(c.errOut, &slog.HandlerOptions{Level: slog.LevelWarn}))
	server, err := httpserver.Listen(ctx, c.server.Config, log)
	if err != nil {
		return err
	}
	defer server.Close()
	tokens, err := c.server.staticTokens()
	if err != nil {
		return err
	}
	metrics := prometheus.NewRegistry()
	network, err := mosaik.New(ctx, c.network, append([]mosaik.Option{mosaik.WithLogger(log), mosaik.WithMetrics(metrics), mosaik.WithName(webNodeName())}, c.options...)...)
	if err != nil {
		return err
	}
	defer network.Close()
	opts, page := c.handler, server.URL()
	needsToken := !server.IsLoopback() || web.RequiresToken(network) && !c.server.allowLocalUsers
	switch {
	case tokens != nil: // The user knows this token, and standard output may go to a log.
		opts = append(opts, c.server.staticTokenOption(log, tokens))
	case needsToken && c.server.tokenKeys == "":
		token := rand.Text()
		opts, page = append(opts, web.Token(token)), page+"?token="+token
	}
	node.Of(network).SetHTTP(server.URL())
	web.MonitorCertificate(network, server.TLS(), c.server.CertFile)
	api := web.Handler(network, opts...)
	fmt.Fprintln(c.out, page)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { // Standard error may be a full pipe.
		if c.server.tokenFile != "" { // The node's log shows only warnings.
			slog.New(slog.NewTextHandler(c.errOut, nil)).Info("read the token file", "path", c.server.tokenFile, "tokens", len(tokens))
		}
		if err := inspect.Settle(ctx, network, webDiscoveryTimeout, true); err != nil && ctx.Err() == nil {
			fmt.Fprintf(c.errOut, "mosaik: %v\nThe page shows nodes as they join.\n", inspect.NotFound(network, webDiscoveryTimeout))
		}
	})
	serveCtx, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()
	defer context.AfterFunc(ctx, func() {
		node.Of(network).Drain() // running calls need the listener
		stopServing()
	})()
	routes := httpserver.Routes{API: api, Metrics: metrics, Ready: func(ctx context.Context) error { return web.Ready(ctx, api) }}
	return server.Serve(serveCtx, routes, node.Of(network).HTTPConnectionLimit())
}

// webNodeName returns the node name, HOSTNAME/web.
func webNodeName() string {
	host, _ := os.Hostname()
	host, _, _ = strings.Cut(host, ".")
	return names.Clean(strings.Trim(host+"/web", "/"))
}

// webAccessOptions applies the validators and secrets to the run-time collections and to the given collections, each of which
// has the form KIND/NAME.
func webAccessOptions(f *netflags.Access, names []string) (opts []web.Option, err error) {
	access, err := f.Options()
	if err != nil {
		return nil, err
	}
	opts = append(opts, web.RuntimeCollections(access...))
	if len(access) == 0 && len(names) > 0 {
		return nil, errors.New("--collection requires --require-ticket or $" + netflags.CollectionSecretEnv)
	}
	for _, arg := range names {
		kind, name, _ := strings.Cut(input.Setting(arg), "/")
		if name == "" || jsoncollection.KindOf(kind) == nil {
			return nil, fmt.Errorf("--collection: %q is not KIND/NAME, where KIND is one of %s", arg, strings.Join(jsoncollection.KindNames(), ", "))
		}
		opts = append(opts, web.Collection(kind, name, access...))
	}
	return opts, nil
}
