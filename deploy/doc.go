// Package deploy has no code. Its directory holds systemd units and Kubernetes manifests, which docs/operate/deploy.md
// describes, and Prometheus alerts and a Grafana dashboard, which docs/operate/monitoring.md describes.
package deploy
