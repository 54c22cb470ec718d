// Package lan tests discovery through Multicast DNS. It runs nodes as processes in network namespaces that share a
// virtual switch.
package lan
