// Package kvcmd implements the commands for keys, transactions, watches, leases and locks.
package kvcmd
