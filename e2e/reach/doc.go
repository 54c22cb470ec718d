// Package reach tests how nodes find and reach each other through software that is not part of mosaik: libtorrent,
// miniupnpd, Avahi, dnsmasq and the NAT of Linux. Each test builds a small internet from network namespaces that has no
// route out. The tests belong to the long tier; docs/fault-tests.md describes them.
package reach
