// Package backupcmd implements the commands that move data in bulk: backup, restore, snapshot and load.
package backupcmd
