// Package httpapi tests the HTTP API with third-party software: a load balancer and a client generator.
package httpapi
