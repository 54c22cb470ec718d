package web

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// Backups serves GET api/backup, which responds with the archive of [backup.Write]. The archive holds all groups of the
// node, including those that the API does not expose. A scoped token needs the scope admin:*.
//
// The client may pause for up to 10 minutes, or for 15 s once the node or the http.Server is shutting down.
func Backups() Option {
	return func(o *options) error {
		o.backups = true
		return nil
	}
}

// archiveType is generic, because generators of OpenAPI clients omit a response of the type application/x-tar.
const archiveType = "application/octet-stream"

// receiverGrace is the time that a client has to abort a download before it receives the manifest. A small archive fits into
// the buffers of the connection, so successful writes do not show that the client could store it.
const receiverGrace = time.Second

func backupRoutes() []*route {
	return []*route{
		{method: "GET", path: "api/backup", summary: "Download a backup of all groups of this node at one point in time, as a tar archive", stream: serveBackup, response: archiveBody{},
			params: []param{
				{"skip_damaged", boolParam, "If no intact copy of some items exists, back up the rest and name the missing items in the manifest."},
				{"exclude", stringsParam, "The name or id of a group or collection to omit. May be repeated."},
			}},
	}
}

// serveBackup aborts the connection if the backup fails after its first byte, so that the client reports an error.
func serveBackup(w http.ResponseWriter, c *call) error {
	if err := requireAccessToAll(scopesOf(c.http), scope.Admin); err != nil {
		return err
	}
	if !c.options.backups {
		return errorf(functions.Unimplemented, `this server does not serve backups; use the address of a "mosaik node", or the option web.Backups`)
	}
	out := &archiveWriter{call: c, to: w}
	if c.http.Method == http.MethodHead {
		out.start()
		return nil
	}
	opts := []backup.Option{backup.Exclude(queryParam[[]string](c.params, "exclude", nil)...)}
	if queryParam(c.params, "skip_damaged", false) {
		opts = append(opts, backup.SkipDamaged())
	}
	ctx, cancel := context.WithCancel(c.http.Context())
	defer cancel()
	defer context.AfterFunc(c.baseCtx, cancel)()
	ending, stop := withLifetime(ctx, c.lifetime())
	defer stop()
	out.ending = ending
	out.clearDeadline()
	m, err := backup.Write(ctx, c.net, out, opts...)
	log := node.Of(c.net).Logger
	switch {
	case err == nil:
		for _, warning := range m.Warnings() {
			log.Warn("served a backup with a warning", "warning", warning)
		}
		return nil
	case !out.started:
		c.extendWriteDeadline()
		return errorf(functions.Unavailable, "%v", err)
	}
	log.Warn("aborted a backup", "err", err)
	panic(http.ErrAbortHandler)
}

// archiveWriter writes the response to a request for a backup.
type archiveWriter struct {
	call    *call
	to      http.ResponseWriter
	ending  context.Context // done once the request is canceled or the server shuts down
	started bool
	waited  bool // receiverGrace has passed
}

func (a *archiveWriter) start() {
	a.started = true
	a.to.Header().Set("Content-Type", archiveType)
	a.to.Header().Set("Cache-Control", "no-store")
	a.to.Header().Set("X-Accel-Buffering", "no")
}

func (a *archiveWriter) Write(p []byte) (int, error) {
	if !a.started {
		a.start()
	}
	for part := range slices.Chunk(p, flushThreshold) {
		err := a.withDeadline(func() error {
			_, err := a.to.Write(part)
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// Flush sends the buffered data. The first call, which precedes the manifest, fails if the client disconnects within receiverGrace.
func (a *archiveWriter) Flush() error {
	err := a.withDeadline(http.NewResponseController(a.to).Flush)
	if err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	if a.waited {
		return nil
	}
	a.waited = true
	ctx := a.call.http.Context()
	backoff.Sleep(ctx, receiverGrace)
	return context.Cause(ctx)
}

// withDeadline calls write, which may wait for a paused receiver. Once a.ending is done, the write has only the timeout of other
// responses, so that a stalled download does not block a shutdown, and a download that advances can still finish.
func (a *archiveWriter) withDeadline(write func() error) error {
	control := http.NewResponseController(a.to)
	_ = control.SetWriteDeadline(time.Now().Add(timeouts.BackupReceiver)) // If deadlines are unsupported, the server's timeouts apply.
	defer a.clearDeadline()
	shortened := make(chan struct{})
	stop := context.AfterFunc(a.ending, func() {
		defer close(shortened)
		_ = control.SetWriteDeadline(time.Now().Add(a.call.limits.writeTimeout))
	})
	defer func() {
		if !stop() {
			<-shortened
		}
	}()
	return write()
}

// clearDeadline lets the backup take any time until its next write. HTTP/2 resets a stream at its deadline even if no write is pending.
func (a *archiveWriter) clearDeadline() {
	_ = http.NewResponseController(a.to).SetWriteDeadline(time.Time{})
}
