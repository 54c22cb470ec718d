// Package backup saves all groups and collections of a service at one point in time, and reads such backups.
//
// If a backup holds a write, it also holds every write to any of its groups that was acknowledged before that write
// began. To achieve this, the leaders of all groups delay new commands for about one round trip. The data is copied
// afterwards, from the local members, while the service continues. A collection that is deleted or closed meanwhile is
// still saved. If a program closes a group with its own state machine before the group is copied, the backup fails and
// names the group. docs/reference/backups.md describes the memory and the disk space that a slow backup needs.
//
// [WriteDir] writes a directory with a [Manifest] and one file per group. [Write] writes the same files as a tar
// archive. A [Reader] reads and verifies both. The definitions of run-time collections and the revoked tokens are
// stored in a group, and are saved like any other group.
//
// A backup contains the states of the groups, unencrypted. It contains no keys or secrets.
package backup
