// Package units parses the times, durations and sizes accepted by the command line and the HTTP API.
package units
