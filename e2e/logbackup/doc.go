// Package logbackup tests backups of large and damaged logs with real processes.
package logbackup
