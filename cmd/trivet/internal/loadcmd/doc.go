// Package loadcmd implements the commands that move keys in bulk: load, which also compares and syncs, and export.
package loadcmd
