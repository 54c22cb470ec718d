// Package clients tests the Python and JavaScript clients against the HTTP API.
package clients
