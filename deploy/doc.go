// Package deploy has no code. Its directory holds Prometheus alerts and a Grafana dashboard, which docs/monitoring.md
// describes.
package deploy
