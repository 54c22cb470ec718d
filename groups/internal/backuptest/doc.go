// Package backuptest has no code. Its tests take backups of busy nodes with stores. They are not in package backup, because the
// imports of its tests would add the dependencies of the store to the go.sum of every program that uses package web.
package backuptest
