// Package stored tests that the data of every release opens whole. Its tests run real nodes in virtual time on stores that the
// releases have written:
//
//	MOSAIK_TIER=ci go test -C e2e ./stored
//
// # Archives
//
// Each NAME.tar.gz in testdata has a directory for each node, with its key and its store. A directory "notes" has what the program
// kept elsewhere, such as lease tokens. The keys protect nothing. The writers did not close their stores, so the logs must be
// replayed. NAME.txt has the contents as the release printed them, in sections that begin with "== ".
//
//	name          commit    formats  contents
//	v0.2          a3307a3   2        each kind of collection, groups with each codec
//	v0.2-members  a3307a3   2        three members, a list above its capacity, an unnormalized name; see testdata/writers
//	v0.3          4331a76   3        unmanaged queues, claims with a limit of attempts, lock waiters, changed keys
//	v0.4          2e26e6d9  4        logs, managed queues, deduplication, parts, entry files
//	v0.7          dd843905  5, 6     sources, writes for items and batches, schedules, results
//	v0.8          186397b8  7        steps, ephemeral entries
//	v0.8-guard    186397b8  7        a format guard that no snapshot has replaced yet
//	v0.9          b62b59ad  7, 8     digests of steps, updates of ephemeral entries
//	v0.14         d4eec7ce  6        a declined write for an item, a write for a batch; see testdata/writers
//	v0.15         1fc64b2f  8, 9     values above 1 MiB, both JSON rules, a marked json.RawMessage; see testdata/writers
//
// The archive v0.14-windows-1252 has a map whose network, name and secret were given in Windows-1252; see testdata/writers.
// The archives that end in "-backups" have backups by the same commits instead of nodes.
// The stores of format 1 (v0.1, 046b4a3) are tested in groups/logstore/pebble.
//
// Never change or regenerate an archive or its text, because they stand for the data that users have. If a test fails, fix the code.
//
// # Adding a format
//
//  1. In a checkout of the release, write a program that uses each new command on the network "what was released", like the
//     one in testdata/writers. Write each collection twice: once with the default retention, and once with a small
//     groups.Retention and enough further writes to compact the log.
//     End the second name with " in a snapshot".
//  2. Give leases, delays and TTLs a duration of 80 years, because the tests run in the virtual year 2040.
//  3. Let the program print the sections and exit without closing its nodes. Save the output as NAME.txt, and pack the directories
//     with "tar -czf NAME.tar.gz 0".
//  4. Add a file with an opener for each section, and a row to the variable archives.
package stored
