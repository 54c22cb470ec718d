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

// webTokenEnv is the environment variable that holds the access token.
const webTokenEnv = "MOSAIK_WEB_TOKEN"

// Limits and timeouts of "mosaik web". The handler enforces the limits that are not listed here.
const (
	webReadHeaderTimeout = 10 * time.Second
	webIdleTimeout       = 2 * time.Minute
	webShutdownTimeout   = time.Second // for in-flight responses when the command exits
	maxWebHeaderBytes    = 64 << 10
	maxWebTokenBytes     = 4 << 10         // size of the token file
	webDiscoveryTimeout  = 5 * time.Second // until the command warns that it found no node
)

// webConfig holds the settings of "mosaik web".
type webConfig struct {
	network     string
	options     []mosaik.Option
	http        string // listen address
	tokenFile   string
	origins     []string
	collections []web.Option // options for the collections that require tickets or secrets
	readOnly    bool
	out, errOut io.Writer
}

func webCommand() *cobra.Command {
	var network networkFlags
	var access accessFlags
	var collectionNames []string
	cfg := webConfig{}
	cmd := &cobra.Command{
		Use:   "web NETWORK",
		Short: "Serve the web page and the HTTP API for a running network",
		Long: `Joins the network, prints the URL of its web page, and serves the page until Ctrl-C. Under /api/,
programs in any language can read and write collections, call functions and subscribe to streams:

  curl http://127.0.0.1:7070/api/status

On a loopback address, no token is required by default. On any other address, all clients need a
token. The token comes from --token-file or $` + webTokenEnv + `; otherwise the command generates
one and prints it as part of the URL. Always set a token behind a reverse proxy, because the server
cannot detect every proxy on the same host.`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cfg.options, err = network.options(); err != nil {
				return err
			}
			if cfg.collections, err = access.webOptions(collectionNames); err != nil {
				return err
			}
			cfg.network, cfg.out, cfg.errOut = args[0], cmd.OutOrStdout(), cmd.ErrOrStderr()
			return cfg.run(cmd.Context())
		},
	}
	network.add(cmd)
	access.add(cmd)
	flags := cmd.Flags()
	flags.StringArrayVar(&collectionNames, "collection", nil, "`KIND/NAME` of a collection to which --require-ticket and $"+collectionSecretEnv+" apply, such as queue/jobs; may be repeated")
	flags.StringVar(&cfg.http, "http", "127.0.0.1:7070", "`address` to serve HTTP on")
	flags.StringVar(&cfg.tokenFile, "token-file", "", "`file` with the access token, which must have at least 16 characters (default $"+webTokenEnv+")")
	flags.StringArrayVar(&cfg.origins, "origin", nil, "`origin` of a web site whose pages may use the API, such as https://shop.example; may be repeated")
	flags.BoolVar(&cfg.readOnly, "read-only", false, "reject all requests that may modify state")
	return cmd
}

// run serves HTTP until ctx is canceled.
func (c *webConfig) run(ctx context.Context) error {
	if _, err := strconv.ParseUint(c.http, 10, 16); err == nil {
		return fmt.Errorf("--http: %s is only a port; use :%s for all interfaces, or 127.0.0.1:%s for this host", c.http, c.http, c.http)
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
	local := isLoopback(listener.Addr())
	token, err := c.token(local)
	if err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(c.errOut, &slog.HandlerOptions{Level: slog.LevelWarn}))
	network, err := mosaik.New(ctx, c.network, append([]mosaik.Option{mosaik.WithLogger(log), mosaik.WithName(webNodeName())}, c.options...)...)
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
	fmt.Fprintln(c.out, pageURL(listener.Addr(), local, token))
	return serveWeb(ctx, listener, web.Handler(network, opts...), func() {
		if err := inspect.Settle(ctx, network, webDiscoveryTimeout); err != nil && ctx.Err() == nil {
			fmt.Fprintf(c.errOut, "mosaik: %v\nThe page shows nodes as they join.\n", inspect.NotFound(network, webDiscoveryTimeout))
		}
	})
}

// webNodeName returns the node name, HOSTNAME/web.
func webNodeName() string {
	host, _ := os.Hostname()
	host, _, _ = strings.Cut(host, ".")
	return names.Clean(strings.Trim(host+"/web", "/"))
}

// serveWeb serves requests until ctx is canceled or the server fails. It runs background concurrently, and waits for it
// to return.
func serveWeb(ctx context.Context, listener net.Listener, handler http.Handler, background func()) error {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: webReadHeaderTimeout, IdleTimeout: webIdleTimeout, MaxHeaderBytes: maxWebHeaderBytes}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	backgroundDone := make(chan struct{})
	go func() {
		defer close(backgroundDone)
		background()
	}()
	var err error
	select {
	case err = <-served:
		err = fmt.Errorf("serve HTTP: %w", err)
	case <-ctx.Done():
		shutdownCtx, cancel := context.WithTimeout(context.Background(), webShutdownTimeout)
		defer cancel()
		if server.Shutdown(shutdownCtx) != nil {
			server.Close()
		}
		<-served
	}
	<-backgroundDone
	return err
}

// token returns the access token that clients must present, or "" if no token is required. It generates a random token
// if none is configured and the listen address is not a loopback address.
func (c *webConfig) token(local bool) (string, error) {
	token, from := input.Setting(os.Getenv(webTokenEnv)), "$"+webTokenEnv
	if c.tokenFile != "" {
		text, err := input.ReadFile(c.tokenFile, maxWebTokenBytes)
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

func isLoopback(a net.Addr) bool {
	at, err := netip.ParseAddrPort(a.String())
	return err == nil && at.Addr().Unmap().IsLoopback()
}

// pageURL returns the URL to open in a browser, including the token if there is one.
func pageURL(a net.Addr, local bool, token string) string {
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
