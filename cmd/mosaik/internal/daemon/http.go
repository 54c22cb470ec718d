package daemon

import (
	"context"
	"errors"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/httpserver"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/web"
)

// checkHTTPAccess returns an error if the node would serve an API that no client may use.
func (d *daemon) checkHTTPAccess() error {
	servesAPI := d.cfg.HTTP.Address != "" && !d.cfg.NoAPI
	if servesAPI && !d.cfg.WebAccess && web.RequiresToken(d.net) {
		return errors.New(`--http: the network has a secret, so the API needs a token; create one with "(umask 077; openssl rand -hex 32 >token)" and pass --token-file token, ` +
			"or set $MOSAIK_WEB_TOKEN or --token-keys; --allow-local-users admits all users of this host without a token, and --no-api serves only the paths for monitoring")
	}
	return nil
}

// serveHTTP serves the monitoring paths and the API until ctx is canceled or the server fails.
func (d *daemon) serveHTTP(ctx context.Context, server *httpserver.Server) error {
	node.Of(d.net).SetHTTP(server.URL())
	web.MonitorCertificate(d.net, server.TLS(), d.cfg.HTTP.CertFile)
	opts := append([]web.Option{web.AllCollections(d.cfg.Access...), web.RuntimeCollections(d.cfg.Access...), web.Backups()}, d.cfg.Web...)
	if d.cfg.NoAPI {
		opts = append(opts, web.StatusOnly())
	}
	api := web.Handler(d.net, opts...)
	routes := httpserver.Routes{API: api, Metrics: d.metrics, Ready: d.checkReady}
	if isGateway := !d.cfg.Replicates() && !d.cfg.NoAPI; isGateway {
		d.cfg.Log.Info("this node replicates no collections, because it has neither --data nor --in-memory")
		routes.Ready = func(ctx context.Context) error { return web.Ready(ctx, api) }
	}
	if !d.cfg.NoAPI {
		d.cfg.Log.Info("serving the page and the API", "url", server.URL())
	}
	d.cfg.Log.Info("serving /ready, /metrics and /status", "address", server.Addr())
	return server.Serve(ctx, routes, node.Of(d.net).HTTPConnectionLimit())
}

// checkReady returns the reason why a rolling update or a load balancer should wait for this node, or nil if the node
// is ready. Only the collections that the node replicates count.
func (d *daemon) checkReady(context.Context) error {
	if d.keeper == nil {
		return nil
	}
	flagged := make([]jsoncollection.Handle, len(d.replicas))
	for i, r := range d.replicas {
		flagged[i] = r.Handle
	}
	return d.keeper.NodeReady(flagged)
}
