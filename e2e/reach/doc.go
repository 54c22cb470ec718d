// Package reach tests how nodes find and reach each other through software that is not part of mosaik: libtorrent as
// the DHT, miniupnpd on the routers, Avahi on the hosts, dnsmasq, and the NAT of Linux. Each test builds a small
// internet from network namespaces. Its hosts have addresses from public ranges, but it has no route out. The DHT has
// 32 or 80 nodes, and a script imitates its public bootstrap routers.
//
// The tests belong to the long tier; docs/internals/fault-tests.md has the command. Add -artifacts -outputdir=dir to
// keep the logs of all nodes and daemons.
//
// # Requirements
//
// The tests need root, a kernel with nftables, bridges and TAP devices, and these Debian packages:
//
//	apt-get install --no-install-recommends iproute2 nftables conntrack dnsmasq-base python3-libtorrent \
//	    miniupnpd miniupnpd-nftables avahi-daemon avahi-utils dbus-daemon
//
// Installing them starts Avahi on the host, unless /usr/sbin/policy-rc.d exits with 101. The tests start their own
// daemons and do not use the host's daemons.
//
// # Scenarios
//
// Select a set of tests with -run:
//
//   - DHT: most DHT nodes do not respond, an announcement is lost, the server restarts or changes its address, a DNS
//     query hangs, two hosts want one lock, and libtorrent's rate limit.
//   - PortMapping: NAT-PMP and UPnP IGD 1 and 2 with six hosts, no public node, a router restart, and double NAT.
//   - LAN: Avahi on the same port, host firewalls, no IPv4, and two interfaces.
//   - Diagnose: "mosaik doctor" and "mosaik status" name the cause and the address when nodes cannot connect.
//
// The other tests cover cone and symmetric NATs, a killed relay, no UDP, no hairpin NAT, dual stack, a suspended
// laptop, latency and packet loss.
package reach
