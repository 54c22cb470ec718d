package web

import (
	"context"
	"slices"
)

// A server whose own ticket is rejected learns of no writes and revocations, so it sends its clients to other servers.

// admitted returns a context that is canceled when the server's ticket is rejected.
func (s *server) admitted() context.Context {
	if s.meta == nil {
		return context.Background()
	}
	return s.meta.Admitted()
}

// needsTicket reports whether the call fails while the server's ticket is rejected. The requests with which the
// dashboard shows the cause do not, and neither does the liveness check api/about.
func (c *call) needsTicket() bool {
	if c.route.path == followPath {
		return !slices.Equal(c.http.URL.Query()["of"], []string{"status"})
	}
	return c.route.resource != "status" && c.route.resource != "about"
}

// checkTicket returns an error if the call needs the server's ticket, and that ticket is rejected.
func (c *call) checkTicket() error {
	if admitted := c.admitted(); admitted.Err() != nil && c.needsTicket() {
		return context.Cause(admitted)
	}
	return nil
}

// whileAdmitted returns a child of ctx that is canceled when checkTicket starts to fail.
func (c *call) whileAdmitted(ctx context.Context) (context.Context, context.CancelFunc) {
	if !c.needsTicket() {
		return ctx, func() {}
	}
	return withLifetime(ctx, c.admitted())
}
