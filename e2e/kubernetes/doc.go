// Package kubernetes contains only tests. They validate the manifests in deploy/kubernetes against the Go types of the
// Kubernetes API, without a cluster. The tests of cmd/mosaik check the flags and variables in the manifests.
package kubernetes
