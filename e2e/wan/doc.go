// Package wan tests nodes with default timeouts on real TCP and QUIC over slow links. The nodes are processes in private
// network namespaces, which TUN devices connect. The tests need Linux, and run only in the long tier.
package wan
