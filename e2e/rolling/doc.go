// Package rolling tests a rolling deploy: every process of a service with functions, streams and a map is replaced under
// load.
package rolling
