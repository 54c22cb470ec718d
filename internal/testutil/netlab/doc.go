// Package netlab builds isolated test networks on one Linux host. Each simulated host is a network namespace. Tests can
// partition and throttle links, change addresses, and add NATs. They must run in a process with private network and
// mount namespaces; see [Main].
package netlab
