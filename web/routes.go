package web

import (
	"slices"
	"strings"
)

// routes returns all routes. If several match a request, the first is used.
func routes() []*route {
	all := slices.Concat(aboutRoutes(), openAPIRoutes(), statusRoutes(), followRoutes(), mapRoutes(), setRoutes(), listRoutes(), cellRoutes(), queueRoutes(), lockRoutes(), functionRoutes(), streamRoutes())
	for _, r := range all {
		r.segments = strings.Split(r.path, "/")
	}
	return all
}
