// Package backupcmd implements the commands that move data in bulk: backup, restore, snapshot, load and export.
package backupcmd
