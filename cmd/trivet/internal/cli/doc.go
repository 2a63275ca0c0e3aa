// Package cli provides what all commands share: exit statuses, argument validation, flag types,
// environment variables, logging and terminal output. It makes no requests to a cluster.
package cli
