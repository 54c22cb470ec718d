// Package deploy has no code. Its directory holds systemd units and Kubernetes manifests, which docs/howto/deploy.md
// describes, and Prometheus alerts and a Grafana dashboard, which docs/monitoring.md describes.
package deploy
