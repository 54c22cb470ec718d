package web

import (
	"context"
	"errors"
	"net/http"
)

// Ready returns the reason why a load balancer should not send requests to a [Handler], or nil.
func Ready(_ context.Context, handler http.Handler) error {
	s, ok := handler.(*server)
	if !ok {
		return errors.New("web: the handler is disabled")
	}
	return s.start()
}
