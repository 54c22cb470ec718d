package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/web"
)

// webTokenEnv is the environment variable with the token for the page.
const webTokenEnv = "MOSAIK_WEB_TOKEN"

// Limits of the HTTP server. The handler limits the rest.
const (
	webHeadTime = 10 * time.Second // for the head of a request
	webIdleTime = 2 * time.Minute  // that a connection waits for the next request
	webPartTime = time.Second      // for answers under way when the command ends
	webHeadMost = 64 << 10         // bytes
	webTokenMax = 4 << 10          // bytes of the file
	webLookTime = 5 * time.Second  // until the command says that it finds no node
)

type webConfig struct {
	network       string
	options       []mosaik.Option
	http          string // address
	tokenFile     string
	origins       []string
	collections   []web.Option // of the collections that require tickets
	readOnly      bool
	out, complain io.Writer
}

func webCommand() *cobra.Command {
	var network networkFlags
	var require requireFlags
	var guarded []string
	cfg := webConfig{}
	cmd := &cobra.Command{
		Use:   "web NETWORK",
		Short: "Serve a page that shows a running network, and an HTTP interface to it",
		Long: `Joins the network, prints the address of a page that shows it, and serves that until Ctrl-C.
Under /api/ programs in any language read and write collections, call functions and follow streams:

  curl http://127.0.0.1:7070/api/status

Programs on the same machine need nothing else. On another address than a loopback one all clients
need a token: that in $` + webTokenEnv + ` or in a file, or else a random one, which is printed.
Always set a token behind a reverse proxy: the server cannot detect every proxy on the same host.`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cfg.options, err = network.options(); err != nil {
				return err
			}
			if cfg.collections, err = require.webOptions(guarded); err != nil {
				return err
			}
			cfg.network, cfg.out, cfg.complain = args[0], cmd.OutOrStdout(), cmd.ErrOrStderr()
			return cfg.run(cmd.Context())
		},
	}
	network.add(cmd)
	require.add(cmd)
	flags := cmd.Flags()
	flags.StringArrayVar(&guarded, "collection", nil, "`KIND/NAME` of a collection to which --require-ticket and $"+collectionSecretEnv+" apply, such as queue/jobs; may be repeated")
	flags.StringVar(&cfg.http, "http", "127.0.0.1:7070", "`address` of the page")
	flags.StringVar(&cfg.tokenFile, "token-file", "", "`file` with the token that clients need, of at least 16 characters (default $"+webTokenEnv+")")
	flags.StringArrayVar(&cfg.origins, "origin", nil, "`origin` of a web site whose pages may use the interface, such as https://shop.example; may be repeated")
	flags.BoolVar(&cfg.readOnly, "read-only", false, "refuse all that may change something")
	return cmd
}

// run serves until ctx ends.
func (c *webConfig) run(ctx context.Context) error {
	if _, err := strconv.ParseUint(c.http, 10, 16); err == nil {
		return fmt.Errorf("--http: %s is a port alone: write :%s for all interfaces, or 127.0.0.1:%s for this machine", c.http, c.http, c.http)
	}
	for _, o := range c.origins {
		if err := http.NewCrossOriginProtection().AddTrustedOrigin(o); err != nil {
			return fmt.Errorf("--origin: %w", err)
		}
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", c.http)
	if err != nil {
		return fmt.Errorf("--http: %w", err)
	}
	defer listener.Close()
	local := isLocal(listener.Addr())
	token, err := c.token(local)
	if err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(c.complain, &slog.HandlerOptions{Level: slog.LevelWarn}))
	network, err := mosaik.New(ctx, c.network, append([]mosaik.Option{mosaik.WithLogger(log), mosaik.WithName(pageName())}, c.options...)...)
	if err != nil {
		return err
	}
	defer network.Close()
	opts := append([]web.Option{web.Origins(c.origins...)}, c.collections...)
	if token != "" {
		opts = append(opts, web.Token(token))
	}
	if c.readOnly {
		opts = append(opts, web.ReadOnly())
	}
	fmt.Fprintln(c.out, pageAddress(listener.Addr(), local, token))
	return serveWeb(ctx, listener, web.Handler(network, opts...), func() {
		if err := inspect.Settle(ctx, network, webLookTime); err != nil && ctx.Err() == nil {
			fmt.Fprintf(c.complain, "mosaik: %v\nThe page shows nodes when they come.\n", inspect.NotFound(network, webLookTime))
		}
	})
}

// pageName returns the name of the node: that of the machine, and what the node is for.
func pageName() string {
	host, _ := os.Hostname()
	host, _, _ = strings.Cut(host, ".")
	return names.Clean(strings.Trim(host+"/web", "/"))
}

// serveWeb answers requests until ctx ends, and does something else beside that.
func serveWeb(ctx context.Context, listener net.Listener, handler http.Handler, beside func()) error {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: webHeadTime, IdleTimeout: webIdleTime, MaxHeaderBytes: webHeadMost}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	besides := make(chan struct{})
	go func() {
		defer close(besides)
		beside()
	}()
	var err error
	select {
	case err = <-served:
		err = fmt.Errorf("serve HTTP: %w", err)
	case <-ctx.Done():
		parting, cancel := context.WithTimeout(context.Background(), webPartTime)
		defer cancel()
		if server.Shutdown(parting) != nil {
			server.Close()
		}
		<-served
	}
	<-besides
	return err
}

// token returns the token that clients need; empty: they need none.
func (c *webConfig) token(local bool) (string, error) {
	token, from := input.Setting(os.Getenv(webTokenEnv)), "$"+webTokenEnv
	if c.tokenFile != "" {
		text, err := input.ReadFile(c.tokenFile, webTokenMax)
		if err != nil {
			return "", fmt.Errorf("--token-file: %w", err)
		}
		if token, from = input.Setting(string(text)), "--token-file"; token == "" {
			return "", errors.New("--token-file: the file is empty")
		}
	}
	switch {
	case token == "" && !local:
		return rand.Text(), nil
	case token != "" && len(token) < web.MinTokenLength:
		return "", fmt.Errorf("%s: the token has %d characters, want at least %d", from, len(token), web.MinTokenLength)
	}
	return token, nil
}

func isLocal(a net.Addr) bool {
	at, err := netip.ParseAddrPort(a.String())
	return err == nil && at.Addr().Unmap().IsLoopback()
}

// pageAddress returns the address of the page for a browser.
func pageAddress(a net.Addr, local bool, token string) string {
	address := a.String()
	if at, err := netip.ParseAddrPort(address); err == nil && at.Addr().IsUnspecified() {
		if host, err := os.Hostname(); err == nil {
			address = net.JoinHostPort(host, strconv.Itoa(int(at.Port())))
		}
	}
	address = "http://" + address + "/"
	if token != "" {
		address += "?token=" + url.QueryEscape(token)
	}
	return address
}
