// Package backupcmd implements the commands that save and restore a cluster's state: backup, restore and snapshot.
package backupcmd
